// Fresh.java URL: reads each row on the second pool right after its commit on the first one.
import com.zaxxer.hikari.HikariDataSource;

public class Fresh {
  public static void main(String[] arguments) throws Exception {
    var primary = new HikariDataSource();
    primary.setJdbcUrl(arguments[0]);
    primary.setUsername(System.getenv("PGUSER"));
    primary.setPassword(System.getenv("PGPASSWORD"));
    primary.setMaximumPoolSize(2);
    // The manual's recipe

    var read = "SELECT count(*), pg_is_in_recovery() FROM ledger WHERE id = ?";
    for (long id = -2_000_000, onReplicas = 0; onReplicas < 200; --id) {
      try (var connection = primary.getConnection();
          var insert = connection.createStatement()) {
        insert.execute("SET synchronous_commit = off; INSERT INTO ledger VALUES (" + id + ")");
      }
      try (var connection = replicas.getConnection();
          var select = connection.prepareStatement(read)) {
        connection.setAutoCommit(id % 2 == 0);
        select.setLong(1, id);
        var row = select.executeQuery();
        if (!row.next() || row.getLong(1) != 1) throw new Exception("a stale read of " + id);
        if (row.getBoolean(2)) ++onReplicas;
      }
      if (id < -2_020_000) throw new Exception("the replicas get no reads");
    }
  }
}
