-- Side input: each bid with its entry in a fixed table of 10,000 rows.
-- It is a regular join, because Flink's filesystem connector has no lookups.
WITH digits (d) AS (VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)),
side_input AS (
  SELECT CAST(a.d * 1000 + b.d * 100 + c.d * 10 + e.d AS BIGINT) AS side_key,
    CAST(a.d * 1000 + b.d * 100 + c.d * 10 + e.d AS STRING) AS side_value
  FROM digits AS a, digits AS b, digits AS c, digits AS e
)
SELECT b.auction, b.bidder, b.price, b.date_time, s.side_value
FROM bid AS b
JOIN side_input AS s ON MOD(b.auction, 10000) = s.side_key;
