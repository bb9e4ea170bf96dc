/** Keeps the totals of the captured table for each branch. */
interface Engine {
    /** Begins with a snapshot. */
    void start() throws Exception;

    void pause() throws Exception;

    void resume() throws Exception;

    /** The sum of all branches. */
    Database.Totals totals() throws Exception;

    /** The balance of the first branch, which every transaction raises by 1. */
    long firstBalance() throws Exception;

    ProcessHandle process();

    /** Also releases what it keeps in the database. */
    void stop() throws Exception;
}
