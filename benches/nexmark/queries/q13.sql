-- Side input: each bid with its entry in a file of 10,000 rows.
WITH arrived AS (SELECT *, PROCTIME() AS arrival FROM bid)
SELECT b.auction, b.bidder, b.price, b.date_time, s.side_value
FROM arrived AS b
JOIN side_input FOR SYSTEM_TIME AS OF b.arrival AS s ON MOD(b.auction, 10000) = s.side_key;
