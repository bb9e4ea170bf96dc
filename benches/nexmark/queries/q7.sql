-- The highest bids of every 10 seconds.
SELECT b.auction, b.price, b.bidder, b.date_time, b.extra
FROM bid AS b
JOIN (
  SELECT MAX(price) AS highest, window_end
  FROM TABLE(TUMBLE(TABLE bid, DESCRIPTOR(date_time), INTERVAL '10' SECOND))
  GROUP BY window_start, window_end
) AS w ON b.price = w.highest
WHERE b.date_time BETWEEN w.window_end - INTERVAL '10' SECOND AND w.window_end;
