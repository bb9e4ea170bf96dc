-- The average winning bid in each category.
SELECT category, AVG(winning) AS average_price
FROM (
  SELECT a.category, MAX(b.price) AS winning
  FROM auction AS a, bid AS b
  WHERE a.id = b.auction AND b.date_time BETWEEN a.date_time AND a.expires
  GROUP BY a.id, a.category
)
GROUP BY category;
