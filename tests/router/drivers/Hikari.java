// Hikari.java URL NUMBER: inserts the number with a prepared statement, until the first error.
import com.zaxxer.hikari.HikariDataSource;

public class Hikari {
  public static void main(String[] arguments) throws Exception {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(arguments[0]);
    pool.setUsername(System.getenv("PGUSER"));
    pool.setPassword(System.getenv("PGPASSWORD"));
    pool.setAutoCommit(false);

    while (true) {
      try (var connection = pool.getConnection();
          var insert = connection.prepareStatement("INSERT INTO ledger VALUES (?)")) {
        insert.setLong(1, Long.parseLong(arguments[1]));
        insert.execute();
        connection.commit();
      }
      Thread.sleep(20);
    }
  }
}
