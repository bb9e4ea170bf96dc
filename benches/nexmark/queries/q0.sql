-- Pass-through: the cost of reading and writing alone.
SELECT auction, bidder, price, date_time, extra FROM bid;
