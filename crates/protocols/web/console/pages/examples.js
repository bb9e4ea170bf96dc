// Scripts for the SQL editor. Each runs by itself on any grid, and can be run again.

const CLICKS = `CREATE TEMPORARY TABLE IF NOT EXISTS clicks (
  visitor INT, seconds INT, clicked TIMESTAMP(3),
  WATERMARK FOR clicked AS clicked - INTERVAL '1' SECOND
) WITH ('connector' = 'datagen', 'rows-per-second' = '50',
  'fields.visitor.min' = '1', 'fields.visitor.max' = '10',
  'fields.seconds.min' = '1', 'fields.seconds.max' = '60');`;

export const EXAMPLES = [
  {
    title: "Start a pipeline",
    about: "Totals generated clicks into a map, and keeps running",
    script: `-- An endless stream of generated clicks.
${CLICKS}

-- A table that is stored in the map "visits".
CREATE TEMPORARY TABLE IF NOT EXISTS visits (
  visitor INT PRIMARY KEY NOT ENFORCED, clicks BIGINT, seconds BIGINT
) WITH ('connector' = 'keystead');

-- INSERT launches a pipeline, which runs until it is cancelled.
SET 'pipeline.name' = 'count-visits';
INSERT INTO visits
SELECT visitor, COUNT(*), SUM(CAST(seconds AS BIGINT)) FROM clicks GROUP BY visitor;
RESET 'pipeline.name';`,
  },
  {
    title: "Watch live totals",
    about: "A result whose rows are updated as events arrive",
    script: `${CLICKS}

SELECT visitor, COUNT(*) AS clicks, MAX(clicked) AS latest
FROM clicks
GROUP BY visitor;`,
  },
  {
    title: "Count in windows",
    about: "One row for every five seconds of event time",
    script: `${CLICKS}

SELECT window_start, COUNT(*) AS clicks, COUNT(DISTINCT visitor) AS visitors
FROM TABLE(TUMBLE(TABLE clicks, DESCRIPTOR(clicked), INTERVAL '5' SECOND))
GROUP BY window_start, window_end;`,
  },
  {
    title: "Query the grid",
    about: "Maps, pipeline state and system tables are tables too",
    script: `-- Read a map as maps.NAME, and a pipeline's state as state.PIPELINE.STATE.
SHOW TABLES;

SELECT name, state, leaders FROM system.members ORDER BY name;`,
  },
];
