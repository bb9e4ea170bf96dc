-- Selection: the bids on a sample of the auctions.
SELECT auction, price FROM bid WHERE MOD(auction, 123) = 0;
