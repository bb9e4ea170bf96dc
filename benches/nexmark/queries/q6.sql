-- The average selling price of each seller's last 10 auctions.
-- It is a top-N, because neither Flink nor Keystead runs OVER on rows that are updated.
SELECT seller, AVG(winning) AS average_price
FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY seller ORDER BY expires DESC, id DESC) AS age
  FROM (
    SELECT a.seller, a.id, a.expires, MAX(b.price) AS winning
    FROM auction AS a, bid AS b
    WHERE a.id = b.auction AND b.date_time BETWEEN a.date_time AND a.expires
    GROUP BY a.seller, a.id, a.expires
  )
)
WHERE age <= 10
GROUP BY seller;
