import java.util.Arrays;

/** The work of Keystead's task `rolling-total`. A window is the newest hour, and then the hours' sums by age. */
final class Window {
    static final int HOURS = 168;

    private Window() {}

    /** The window is null before a key's first event. Events come in the order of their hours. */
    static long[] add(long[] window, long hour, long amount) {
        long[] next = {hour, 0};
        if (window != null && hour - window[0] < HOURS) {
            int shift = (int) (hour - window[0]);
            int kept = Math.min(window.length - 1, HOURS - shift);
            next = Arrays.copyOf(next, 1 + shift + kept);
            System.arraycopy(window, 1, next, 1 + shift, kept);
        }
        next[1] += amount;
        return next;
    }

    static long total(long[] window) {
        long total = 0;
        for (int at = 1; at < window.length; at++) {
            total += window[at];
        }
        return total;
    }
}
