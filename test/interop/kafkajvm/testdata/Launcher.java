import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs many programs in one JVM. Each input line is a class name and its arguments, separated by
 * spaces. A program's output ends with the line "exit STATUS".
 */
public final class Launcher {
  public static void main(String[] args) {
    System.setErr(System.out);
    Exit.setExitProcedure((status, message) -> {
      System.out.println("\nexit " + status);
      new Semaphore(0).acquireUninterruptibly(); // the tools would catch an exception
    });
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      var words = input.nextLine().split(" +");
      new Thread(() -> Exit.exit(run(words))).start();
    }
  }

  private static int run(String[] words) {
    try {
      Object args = Arrays.copyOfRange(words, 1, words.length);
      Class.forName(words[0]).getMethod("main", String[].class).invoke(null, args);
      return 0;
    } catch (ReflectiveOperationException | LinkageError e) {
      e.printStackTrace();
      return 1;
    }
  }
}
