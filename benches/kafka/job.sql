SET 'table.dml-sync' = 'true';
SET 'execution.checkpointing.interval' = '${CHECKPOINT}';

CREATE TABLE orders (id BIGINT, sent BIGINT, customer STRING, cents BIGINT, note STRING) WITH (
  'connector' = 'kafka',
  'topic' = '${TOPIC}-in',
  'properties.bootstrap.servers' = '${SERVERS}',
  'properties.isolation.level' = 'read_committed',
  'scan.startup.mode' = 'earliest-offset',
  'scan.parallelism' = '${PARALLELISM}',
  'format' = 'json'
);

CREATE TABLE priced (id BIGINT, sent BIGINT, customer STRING, gross BIGINT, note STRING) WITH (
  'connector' = 'kafka',
  'topic' = '${TOPIC}-out',
  'properties.bootstrap.servers' = '${SERVERS}',
  'properties.transaction.timeout.ms' = '60000',
  'sink.delivery-guarantee' = 'exactly-once',
  'sink.transactional-id-prefix' = '${TOPIC}',
  'format' = 'json'
);

INSERT INTO priced SELECT id, sent, UPPER(customer), cents * 121 / 100, note FROM orders WHERE cents >= 0;
