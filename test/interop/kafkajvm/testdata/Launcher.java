// Runs many programs in one JVM. Each input line is a class name and its arguments, separated by
// spaces. A program's output ends with the line "exit STATUS".

import org.apache.kafka.common.utils.internals.Exit;

void main() {
  System.setErr(System.out);
  Exit.setExitProcedure((status, _) -> {
    IO.println("\nexit " + status);
    new Semaphore(0).acquireUninterruptibly(); // the tools would catch an exception
  });
  for (var line = IO.readln(); line != null; line = IO.readln()) {
    var words = line.split(" +");
    new Thread(() -> Exit.exit(run(words))).start();
  }
}

int run(String[] words) {
  try {
    Object args = Arrays.copyOfRange(words, 1, words.length);
    Class.forName(words[0]).getMethod("main", String[].class).invoke(null, args);
    return 0;
  } catch (ReflectiveOperationException | LinkageError e) {
    e.printStackTrace();
    return 1;
  }
}
