-- The three streams of the Nexmark auction model. The files have no header, and times are written as
-- 2024-01-31 08:00:00.123. The columns are the fields of the `nexmark` crate's events, in their order.

CREATE TABLE person (
  id BIGINT,
  name STRING,
  email_address STRING,
  credit_card STRING,
  city STRING,
  state STRING,
  date_time TIMESTAMP(3),
  extra STRING,
  WATERMARK FOR date_time AS date_time - INTERVAL '4' SECOND
) WITH (
  'connector' = 'filesystem',
  'path' = '${DATA}/person.csv',
  'format' = 'csv'
);

CREATE TABLE auction (
  id BIGINT,
  item_name STRING,
  description STRING,
  initial_bid BIGINT,
  reserve BIGINT,
  date_time TIMESTAMP(3),
  expires TIMESTAMP(3),
  seller BIGINT,
  category BIGINT,
  extra STRING,
  WATERMARK FOR date_time AS date_time - INTERVAL '4' SECOND
) WITH (
  'connector' = 'filesystem',
  'path' = '${DATA}/auction.csv',
  'format' = 'csv'
);

CREATE TABLE bid (
  auction BIGINT,
  bidder BIGINT,
  price BIGINT,
  channel STRING,
  url STRING,
  date_time TIMESTAMP(3),
  extra STRING,
  WATERMARK FOR date_time AS date_time - INTERVAL '4' SECOND
) WITH (
  'connector' = 'filesystem',
  'path' = '${DATA}/bid.csv',
  'format' = 'csv'
);

-- Flink looks rows up in a file only with these former names of the options.
CREATE TABLE side_input (
  side_key BIGINT,
  side_value STRING
) WITH (
  'connector.type' = 'filesystem',
  'connector.path' = '${DATA}/side_input.csv',
  'format.type' = 'csv'
);
