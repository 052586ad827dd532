import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Runs programs at the same time. A line of standard input is a class and its arguments. What the nth prints has "n TAB" before each line. */
public final class Together {
    private static final InheritableThreadLocal<Integer> NUMBER = new InheritableThreadLocal<>();

    /** Keeps the bytes of a line until it ends, for each program. */
    private static final class Lines extends OutputStream {
        private final PrintStream out;
        private final List<ByteArrayOutputStream> begun = new ArrayList<>();

        Lines(PrintStream out, int programs) {
            this.out = out;
            for (int i = 0; i <= programs; i++) {
                begun.add(new ByteArrayOutputStream());
            }
        }

        @Override
        public synchronized void write(int b) {
            int number = NUMBER.get() == null ? 0 : NUMBER.get();
            ByteArrayOutputStream line = begun.get(number);
            if (b != '\n') {
                line.write(b);
                return;
            }
            out.println(number + "\t" + line);
            line.reset();
        }
    }

    public static void main(String[] ignored) throws Exception {
        List<String> programs = new BufferedReader(new InputStreamReader(System.in)).lines().toList();
        System.setOut(new PrintStream(new Lines(System.out, programs.size()), true));
        List<Thread> running = new ArrayList<>();
        for (int i = 0; i < programs.size(); i++) {
            String[] words = programs.get(i).split(" ");
            int number = i + 1;
            Thread one = new Thread(() -> {
                NUMBER.set(number);
                try {
                    Class.forName(words[0]).getMethod("main", String[].class).invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
                } catch (ReflectiveOperationException e) {
                    e.printStackTrace();
                }
            });
            running.add(one);
            one.start();
        }
        for (Thread one : running) {
            one.join();
        }
        System.exit(0);
    }
}
