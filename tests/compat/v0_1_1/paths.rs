//! Every documented path that 889cc2e added, generated from its source. Nothing may be removed from this list.
#![allow(unused_imports)]

use keystead::client::{
    Backups as _, ConnectOptions as _, Identity as _, NewToken as _, Pipelines as _, Pusher as _, RunningPipeline as _,
    StateQuery as _, StateScan as _, Subscriber as _, SubscriptionToken as _, TokenInfo as _, UserInfo as _,
    Users as _,
};
#[cfg(feature = "sql")]
use keystead::client::{SqlColumn as _, SqlResult as _, SqlRow as _, SqlSession as _};
use keystead::compute::CancellationCheck as _;
#[cfg(feature = "sql")]
use keystead::grid::sql as _;
#[cfg(feature = "sql")]
use keystead::grid::sql::{AggregateFunction as _, Column as _, SqlType as _, Value as _};
#[cfg(feature = "elasticsearch")]
use keystead::stream::elasticsearch as _;
#[cfg(feature = "elasticsearch")]
use keystead::stream::elasticsearch::{
    DocumentChange as _, Elasticsearch as _, IndexWriter as _, ToElasticsearch as _, check_id as _, check_index as _,
};
use keystead::stream::engine::join::{
    Buffer as _, Entry as _, IntervalJoin as _, IntervalSpec as _, JoinType as _, Pairing as _, Side as _,
    read_time as _, time_bytes as _,
};
use keystead::stream::engine::pattern::{
    Automaton as _, Detector as _, MAX_EVENTS as _, MAX_PARTIAL_MATCHES as _, MAX_STEPS as _, Matching as _, Skip as _,
    Step as _, Taken as _,
};
use keystead::stream::engine::rows::{
    RowKey as _, Table as _, Writes as _, id_of as _, key as _, prefix as _, split as _,
};
use keystead::stream::engine::savepoint::{
    Changes as _, Channel as _, Content as _, DATA_SUFFIX as _, DataFile as _, Images as _, Item as _, METADATA as _,
    Metadata as _, NodeRows as _, Part as _, PartWriter as _, Pending as _, Plan as _, Position as _, Purpose as _,
    Remainder as _, Restorer as _, Size as _, Step as _,
};
use keystead::stream::engine::varint::{
    put as _, put_bytes as _, put_signed as _, take as _, take_bytes as _, take_signed as _,
};
use keystead::stream::engine::{
    Budget as _, Cache as _, Code as _, Context as _, Cursor as _, DEAD_LETTERS as _, Dataflow as _, Edge as _,
    ErrorPolicy as _, Factory as _, Graph as _, Host as _, JsonKeys as _, Kind as _, MAX_EVENT_BYTES as _,
    MAX_KEY_BYTES as _, MapCodec as _, MapValue as _, MemoryHost as _, Metrics as _, Named as _, Node as _,
    Operator as _, OrderedScan as _, OrderedState as _, Output as _, Port as _, Publisher as _, Read as _, Reader as _,
    Record as _, Role as _, Routing as _, Scope as _, Section as _, Seen as _, Stage as _, StateCodec as _,
    StateId as _, StateSpec as _, StateView as _, StepIo as _, StoredRow as _, TimeDomain as _, Timer as _,
    contain as _, event_end as _, event_start as _, join as _, pattern as _, rows as _, savepoint as _, varint as _,
};
#[cfg(feature = "kafka")]
use keystead::stream::kafka as _;
#[cfg(feature = "kafka")]
use keystead::stream::kafka::{
    Delivery as _, FromKafka as _, Kafka as _, KafkaMessage as _, KafkaOffset as _, KafkaReader as _, KafkaRecord as _,
    KafkaTopics as _, KafkaWriter as _, ToKafka as _,
};
#[cfg(feature = "kinesis")]
use keystead::stream::kinesis as _;
#[cfg(feature = "kinesis")]
use keystead::stream::kinesis::{
    FromKinesis as _, Kinesis as _, KinesisMessage as _, KinesisReader as _, KinesisRecord as _, KinesisShards as _,
    KinesisStart as _, KinesisWriter as _, ToKinesis as _,
};
use keystead::stream::postgres::{
    FromPostgres as _, Postgres as _, PostgresChanges as _, PostgresScan as _, PostgresTable as _, ToPostgres as _,
};
use keystead::stream::store::{
    MemoryStores as _, Object as _, Store as _, Stores as _, SystemStores as _, is_url as _, redact as _, validate as _,
};
use keystead::stream::testing::{
    Capture as _, DeadLetter as _, Harness as _, OperatorHarness as _, Setup as _, StateRow as _, input as _,
};
use keystead::stream::text::{from_windows_1252 as _, is_formula as _};
use keystead::stream::{
    AfterMatch as _, Aggregate as _, AggregatingState as _, Allowlist as _, BackupInfo as _, BatchId as _,
    BinaryFiles as _, BroadcastState as _, BroadcastStates as _, BroadcastStream as _, Broadcasting as _,
    Checkpoints as _, Collector as _, Connected as _, Count as _, CountTrigger as _, CountWindows as _,
    CreateOperator as _, CreateSideOperator as _, DAY as _, Data as _, DateOrder as _, Decimal as _, DecimalMark as _,
    Disorder as _, DistinctCount as _, DistinctValues as _, Either as _, EndTrigger as _, Error as _, ErrorKind as _,
    ErrorPolicy as _, Extreme as _, FileFormat as _, FileOptions as _, Files as _, Generator as _, Global as _,
    HOUR as _, Interval as _, IntervalTrigger as _, IntoSink as _, Key as _, KeyFormat as _, KeySelector as _,
    Keyed as _, KeyedBroadcastProcess as _, KeyedCoProcess as _, KeyedProcess as _, KeyedStates as _, KeyedStream as _,
    Lane as _, LaneWatermarks as _, ListCursor as _, ListState as _, MINUTE as _, MapCodec as _, MapCursor as _,
    MapState as _, Matched as _, Mean as _, Metrics as _, Next as _, NoWatermarks as _, Number as _, OpenWindow as _,
    OperatorStates as _, Output as _, OutputPage as _, ParseDecimalError as _, Parsed as _, Pattern as _,
    PatternMatch as _, Pipeline as _, PipelineInfo as _, PipelineReport as _, PipelineState as _, Process as _,
    ProcessStream as _, Progress as _, PurgingTrigger as _, RedisEntry as _, RedisStream as _, ReducingState as _,
    Restore as _, Result as _, SECOND as _, SavepointInfo as _, SavepointProgress as _, Sessions as _, SideOutput as _,
    SideStageSpec as _, Sink as _, Sliding as _, Source as _, SourceStream as _, SplitReader as _, StageContext as _,
    StageReport as _, StageSpec as _, StateContext as _, StateEntry as _, StatePage as _, Stdout as _, Stream as _,
    Subscription as _, Sum as _, TextFiles as _, TimeDomain as _, TimeJoin as _, TimeUnit as _, Timestamp as _,
    ToFiles as _, ToMap as _, ToMapDeleting as _, Total as _, Trigger as _, TriggerAction as _, TriggerContext as _,
    Tumbling as _, Unkeyed as _, ValueState as _, WatermarkGenerator as _, Window as _, WindowAssigner as _,
    Windowed as _, WindowedStream as _, count as _, decode_event as _, describe_event as _, distinct_count as _,
    engine as _, factory as _, max as _, mean as _, min as _, postgres as _, store as _, sum as _, testing as _,
    text as _,
};
use keystead::types::{MAX_ABANDONED_RANGES as _, SlotSet as _};
use keystead::{Client as _, Error as _, Result as _, TaskContext as _, TaskError as _, TypedMap as _, stream as _};
