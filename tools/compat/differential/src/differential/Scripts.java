package differential;

import differential.Player.Result;
import differential.Script.Case;
import differential.Script.Step;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Pattern;

/**
 * Scripts REFERENCE TESTED FOLDER [NAME...]: plays the cases of the scripts in FOLDER on two fresh
 * brokers, and compares the responses. With NAMEs, a case must have one of them in its title or in
 * the name of an API. The last line of output has the totals.
 *
 * {@link Differential} sends single requests. These cases are conversations: rebalances, fetch
 * sessions, transactions and share groups, on several connections.
 */
public final class Scripts {
    /** The cases mostly wait. */
    private static final int CASES_AT_ONCE = 6;
    private static final int LINE_CHARS_MAX = 240;
    /** Kafka creates the topic of each kind of coordinator when a client first looks for one. */
    private static final Case SETUP = new Case("setup", true, null, Map.of(), List.of(new Step("FindCoordinator",
        "{key_type: $type, coordinator_keys: ['group:AAAAAAAAAAcAAAAAAAAABw:0']}", Map.of("each", "type in [0, 1, 2]", "quiet", ""))));

    private final String reference;
    private final String tested;
    /** Prints the reference's responses, to see what a case has reached. */
    private final boolean isVerbose = System.getenv("SHOW_RESPONSES") != null;
    private final AtomicInteger started = new AtomicInteger();
    private final AtomicInteger passed = new AtomicInteger();
    private final AtomicInteger failed = new AtomicInteger();

    private Scripts(String reference, String tested) {
        this.reference = reference;
        this.tested = tested;
    }

    public static void main(String[] args) throws Exception {
        Scripts run = new Scripts(args[0], args[1]);
        List<String> names = List.of(args).subList(3, args.length);
        List<Case> cases = Script.readAll(Path.of(args[2])).stream().filter(test -> isSelected(test, names)).toList();

        run.compare(SETUP);
        ExecutorService pool = Executors.newFixedThreadPool(CASES_AT_ONCE);
        List<Future<?>> running = new ArrayList<>();
        cases.stream().filter(test -> !test.isAlone()).forEach(test -> running.add(pool.submit(() -> run.compare(test))));
        pool.shutdown();
        for (Future<?> one : running) {
            one.get();
        }
        cases.stream().filter(Case::isAlone).forEach(run::compare);

        System.out.println(run.passed + " passed, " + run.failed + " failed");
        System.exit(run.failed.get() == 0 ? 0 : 1);
    }

    private static boolean isSelected(Case test, List<String> names) {
        return names.isEmpty() || names.stream().anyMatch(name ->
            test.title().contains(name) || test.steps().stream().anyMatch(step -> step.verb().contains(name)));
    }

    private void compare(Case test) {
        String unique = String.format("case%05d", started.incrementAndGet());
        String title = test.title() + (test.variables().isEmpty() ? "" : " " + test.variables());
        String playing = "reference";
        try {
            List<Result> expected = play(reference, test, unique);
            playing = "tested";
            List<Result> got = play(tested, test, unique);
            for (int index = 0; index < expected.size(); index++) {
                compare(title + ", " + expected.get(index).name(), expected.get(index), got.get(index));
            }
        } catch (IOException | InterruptedException | RuntimeException broken) {
            failed.incrementAndGet();
            print("FAILED " + title, List.of(playing + ": " + broken));
        }
    }

    private static List<Result> play(String address, Case test, String unique) throws IOException, InterruptedException {
        try (Player player = new Player(address, test, unique)) {
            return player.play();
        }
    }

    private void compare(String title, Result expected, Result got) {
        if (isVerbose) {
            print(title, expected.lines());
        }
        List<String> differences = Responses.differences(unintended(expected, got, "kafka"), unintended(got, expected, "millrace"));
        if (differences.isEmpty()) {
            passed.incrementAndGet();
        } else {
            failed.incrementAndGet();
            print("DIFFERS " + title, differences);
        }
    }

    /** The lines that only one side has, except those that the step allows on that side. */
    private static List<String> unintended(Result side, Result other, String option) {
        List<String> own = new ArrayList<>(side.lines());
        other.lines().forEach(own::remove);
        if (side.step().has(option)) {
            own.removeIf(Pattern.compile(side.step().options().get(option)).asPredicate());
        }
        return own;
    }

    private static synchronized void print(String title, List<String> lines) {
        System.out.println(title);
        lines.forEach(line -> System.out.println("    " + line.substring(0, Math.min(line.length(), LINE_CHARS_MAX))));
    }
}
