CREATE TABLE payments (card STRING, cents BIGINT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '5' SECOND);

CREATE MATERIALIZED VIEW alerts AS
  SELECT * FROM card_testing(TABLE payments PARTITION BY card ORDER BY ts, threshold => 50000, on_time => DESCRIPTOR(ts));
