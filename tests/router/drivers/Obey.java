// Obey.java [pool]: runs the orders of ../programs.py.
import com.zaxxer.hikari.HikariDataSource;
import java.io.StringReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Scanner;
import org.postgresql.PGConnection;

public class Obey {
  static final String URL = "jdbc:postgresql://" + System.getenv("PGHOST") + ":6434/postgres";
  static Connection db;
  static HikariDataSource pool;

  static String obey(String[] words) throws Exception {
    // As Spring does, each transaction borrows its connection.
    if (pool != null && (words[0].equals("begin") || words[0].equals("connect"))) {
      if (db != null) db.close();
      db = pool.getConnection();
    }
    switch (words[0]) {
      case "connect" -> db = pool != null ? db
          : DriverManager.getConnection(URL, System.getenv("PGUSER"), System.getenv("PGPASSWORD"));
      case "script" -> db.createStatement().execute(words[1]);
      case "begin" -> db.setAutoCommit(false);
      case "commit" -> {
        db.commit();
        db.setAutoCommit(true);
      }
      case "rollback" -> {
        db.setAutoCommit(false);
        db.rollback();
        db.setAutoCommit(true);
      }
      case "copy" -> {
        var lines = String.join("\n", Arrays.copyOfRange(words, 1, words.length)) + "\n";
        db.unwrap(PGConnection.class).getCopyAPI()
            .copyIn("COPY marks (n) FROM STDIN", new StringReader(lines));
      }
      default -> {
        try (var statement = db.prepareStatement(words[1])) {
          for (int at = 2; at < words.length; ++at) {
            statement.setLong(1, Long.parseLong(words[at]));
            if (words[0].equals("batch")) statement.addBatch();
          }
          if (words[0].equals("batch")) statement.executeBatch();
          else if (statement.execute() && statement.getResultSet().next())
            return statement.getResultSet().getString(1);
        }
      }
    }
    return "";
  }

  public static void main(String[] arguments) throws Exception {
    if (arguments.length > 0) {
      pool = new HikariDataSource();
      pool.setJdbcUrl(URL);
      pool.setUsername(System.getenv("PGUSER"));
      pool.setPassword(System.getenv("PGPASSWORD"));
    }
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      try {
        System.out.println("ok " + obey(input.nextLine().split("\t")));
      } catch (SQLException error) {
        System.out.println(error.getSQLState() + " " + error.getMessage().replace('\n', ' '));
      }
    }
  }
}
