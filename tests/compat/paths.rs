//! Every public path of the released commit f7716fa, generated from its source. Nothing may be removed from this list.
#![allow(unused_imports)]

use keystead::api::authorize::{Action as _, Principal as _, authorize as _};
use keystead::api::http::serve as _;
use keystead::api::wire::{
    CODE_METADATA as _, Kind as _, ack_level_name as _, broadcast_from_wire as _, broadcast_to_wire as _,
    check_key as _, check_name as _, checkup_from_wire as _, checkup_to_wire as _, error_from_status as _,
    error_from_wire as _, error_to_wire as _, explanation_from_wire as _, explanation_to_wire as _, job_from_wire as _,
    job_to_wire as _, key_codec_from_wire as _, key_codec_to_wire as _, kv_reply_from_wire as _, kv_reply_to_wire as _,
    kv_request_from_wire as _, kv_request_to_wire as _, local_entry_from_wire as _, local_entry_to_wire as _,
    map_from_wire as _, map_spec_from_wire as _, map_spec_to_wire as _, map_to_wire as _, member_from_wire as _,
    member_to_wire as _, node_id as _, partition_answer_from_wire as _, partition_answer_to_wire as _,
    partition_from_wire as _, partition_to_wire as _, pause_from_wire as _, pause_to_wire as _,
    placement_from_wire as _, placement_to_wire as _, preview_from_wire as _, preview_to_wire as _,
    rebalance_from_wire as _, rebalance_to_wire as _, recovery_from_wire as _, recovery_to_wire as _,
    scatter_event_from_wire as _, scatter_event_to_wire as _, scatter_from_wire as _, scatter_to_wire as _,
    start_job_from_wire as _, start_job_to_wire as _, status as _, task_reply_from_wire as _, task_reply_to_wire as _,
    task_request_from_wire as _, task_request_to_wire as _, value_codec_from_wire as _, value_codec_to_wire as _,
    watch_message_from_wire as _, watch_message_to_wire as _, watch_request_from_wire as _, watch_request_to_wire as _,
    what_if_from_wire as _, what_if_to_wire as _,
};
use keystead::api::{GRID_METADATA as _, authorize as _, http as _, routes as _, wire as _};
use keystead::cli::args::{
    Ack as _, Affinity as _, BenchArgs as _, BroadcastArgs as _, CancelArgs as _, Cli as _, Command as _,
    Connection as _, CreateMapArgs as _, DeleteArgs as _, DemoArgs as _, DevArgs as _, DoctorArgs as _, DrainArgs as _,
    ExplainArgs as _, Fresh as _, IncrArgs as _, JobArgs as _, JobCommand as _, JobStartArgs as _, JobsArgs as _,
    KeyArgs as _, MembersArgs as _, PartitionsArgs as _, PauseArgs as _, PlanArgs as _, PutArgs as _,
    RebalanceArgs as _, RebalanceCommand as _, RebalanceStatusArgs as _, RecoverArgs as _, RemoveArgs as _,
    ScatterArgs as _, ScatterOptions as _, StartArgs as _, TaskArgs as _, TopKArgs as _, TouchArgs as _,
    WatchArgs as _, WordCountArgs as _,
};
use keystead::cli::{args as _, execute as _, run as _};
use keystead::client::{
    CallOptions as _, Client as _, ClientBuilder as _, ClientConfig as _, Codec as _, Conditional as _, Deleted as _,
    Entry as _, FromKey as _, Json as _, MapKey as _, Msgpack as _, Number as _, OnProgress as _, Page as _,
    Plain as _, Progress as _, Removed as _, Replaced as _, Schema as _, Size as _, SubmitOptions as _,
    TaskAnswer as _, Touched as _, Transacted as _, Transaction as _, TypedChange as _, TypedEvent as _, TypedMap as _,
    TypedOptions as _, TypedWatch as _, Watch as _, WatchBuilder as _, Written as _, shown_key as _,
};
use keystead::clock::{
    Awake as _, Elapsed as _, Gate as _, Instant as _, Interval as _, JoinHandle as _, Random as _, Sleep as _,
    SystemClock as _, SystemRandom as _, SystemThreads as _, ThreadKind as _, Threads as _, Timeout as _,
    WallClock as _, interval as _, run_future as _, run_on as _, sleep as _, sleep_until as _, spawn as _,
    timeout as _, timeout_at as _,
};
use keystead::compute::count_entries::{Input as _, NAME as _, Output as _, handle as _};
use keystead::compute::rolling_total::{Input as _, MAX_BUCKETS as _, NAME as _, Output as _, handle as _};
use keystead::compute::top_k::{Input as _, MAX_K as _, NAME as _, Number as _, Output as _, Ranked as _, TopK as _};
use keystead::compute::word_count::{Input as _, NAME as _, Output as _, WordCount as _};
use keystead::compute::{
    Cursor as _, Entries as _, GoOn as _, JobContext as _, JobGrid as _, JobIdentity as _, JobProgress as _,
    MAX_TEXT as _, PartitionContext as _, PartitionScan as _, Reduced as _, Registry as _, Replicated as _,
    ResultMap as _, RunnerConfig as _, RunnerStats as _, RunningJob as _, Scatter as _, TaskContext as _,
    TaskError as _, ThreadPoolRunner as _, count_entries as _, cut as _, inside_task as _, refuse_inside_task as _,
    rolling_total as _, top_k as _, word_count as _,
};
use keystead::config::{
    Backend as _, Limits as _, MAX_WEIGHT as _, NodeConfig as _, Options as _, is_loopback as _, parse_duration as _,
    parse_size as _, port_of as _,
};
use keystead::error::{Class as _, Code as _, Error as _, Result as _, Retry as _};
#[cfg(feature = "failpoints")]
use keystead::failpoint::{POINTS as _, arm as _, arm_from_environment as _, disarm as _};
use keystead::failpoint::{disk as _, is_armed as _, reach as _};
use keystead::grid::{Grid as _, GridBuilder as _};
use keystead::membership::{
    ChitchatGossip as _, ChitchatMembership as _, ChitchatOptions as _, Gossip as _, GossipConfig as _, LivePeers as _,
    Membership as _, PeerGossip as _,
};
use keystead::meta::{
    DroppedMap as _, DroppedRow as _, FOUNDERS_MAX as _, Founder as _, FoundingRecord as _, GridFounder as _,
    GridRow as _, Learners as _, Loss as _, META_VOTERS_MAX as _, MapIdsRow as _, MapRow as _, MemberIntent as _,
    MemberRow as _, MetaKey as _, MetaView as _, MoveLimits as _, MovePlan as _, MoveReason as _, NewMap as _,
    PREVIEW_ADDS_MAX as _, PauseRow as _, PlacementRow as _, PlannedMove as _, Preview as _, PreviewMember as _,
    PreviewMove as _, Remains as _, RemovedRow as _, Replacement as _, ReplicaIdsRow as _, Row as _, RowChange as _,
    Standing as _, TaskMark as _, Versioned as _, WhatIf as _, drop_map as _, find_member as _, forgotten as _,
    formed as _, founder_list as _, founding_rows as _, intend as _, joined as _, losses as _, member_change as _,
    meta_founded_anew as _, meta_voters as _, missing_learners as _, moved as _, new_map as _,
    partitions_founded_anew as _, pause as _, plan_moves as _, preview as _, removed as _, replacement as _,
    resume as _, spare_voters as _, switching as _, switching_still as _, to_drop as _,
};
use keystead::net::grpc::{
    CODE_METADATA as _, GatedIo as _, GrpcConfig as _, RawService as _, Routes as _, Services as _, channel as _,
    serve as _,
};
use keystead::net::peer::{
    AddressBook as _, FalseAlarms as _, IncomingFrame as _, KindStats as _, Lane as _, LongCall as _,
    PROTOCOL_MAX as _, PROTOCOL_MIN as _, PeerConfig as _, PeerEvent as _, PeerHandler as _, PeerIdentity as _,
    PeerService as _, PeerTransport as _, decode_error as _, encode_error as _,
};
use keystead::net::{
    BoxIo as _, Io as _, Listener as _, Network as _, TcpFrom as _, TcpNetwork as _, grpc as _, open_files_limit as _,
    peer as _,
};
use keystead::node::{
    Answer as _, Answered as _, Broadcast as _, BudgetConfig as _, BudgetInfo as _, BusyPartition as _,
    CancelReport as _, Checkup as _, ComputeService as _, Elections as _, Ended as _, Explanation as _, Finding as _,
    GridService as _, HousekeepingConfig as _, LocalEntry as _, LostMember as _, LostPartition as _, MapCall as _,
    MapReply as _, MemberInfo as _, MemberState as _, MoveInfo as _, MoveStep as _, MovementConfig as _, Node as _,
    NodeSettings as _, OpenBackend as _, ParkingConfig as _, PartitionAnswer as _, PartitionInfo as _, PauseInfo as _,
    PeerFigures as _, PlacementTable as _, Ports as _, RebalanceInfo as _, RecoveryReport as _, ReplicaInfo as _,
    ReplicaState as _, Scatter as _, ScatterAnswer as _, ScatterEvent as _, Severity as _, Stamped as _, Stamper as _,
    StartJob as _, StreamReply as _, WatchConfig as _, WatchStream as _,
};
use keystead::partition::entry::{
    Batch as _, Change as _, Marker as _, PartitionEntry as _, RemovalCause as _, RowWrite as _, encoded_len as _,
};
use keystead::partition::executor::{
    Answer as _, Answered as _, Executor as _, ExecutorConfig as _, ExecutorParts as _, ExecutorStats as _, Job as _,
    Lately as _, Pacer as _, ReplyTo as _, StreamReply as _, Times as _,
};
use keystead::partition::jobs::{KEEP_MS as _, MAX_ATTEMPTS as _, MAX_JOBS as _, decode as _, encode as _};
use keystead::partition::rows::{
    PARTITION_WIDE as _, PartitionRow as _, TableId as _, answer_row as _, decode_number as _, dropped_prefix as _,
    dropped_row as _, encode_number as _, is_answer as _, is_map_row as _, is_partition_wide as _, is_time_row as _,
    job_prefix as _, job_row as _, lot_row as _, map_key as _, map_of as _, map_of_row as _, map_prefix as _,
    map_row as _, parse_answer_row as _, parse_dropped_row as _, parse_job_row as _, parse_lot_row as _,
    parse_session_row as _, partition_row as _, session_prefix as _, session_row as _, slot_of_row as _,
    slot_start as _,
};
use keystead::partition::{
    Admission as _, Cancelled as _, Compacted as _, CopyPool as _, Ease as _, Feed as _, FeedChange as _,
    FeedLimits as _, FeedPage as _, FeedPool as _, Fence as _, Followed as _, Hand as _, Haste as _, Heat as _,
    HeatReading as _, HotKey as _, MapCopies as _, MapCopy as _, MapDirectory as _, MapSize as _, Memory as _,
    MemoryLimit as _, MemoryStats as _, PAGE_BYTES as _, Page as _, Pinned as _, Place as _, ReplicaMachine as _,
    ReplicaState as _, SessionLimits as _, Sessions as _, SlotView as _, Step as _, TaskCall as _, TaskOutcome as _,
    TaskRunner as _, TaskWrite as _, View as _, check_entry as _, check_key as _, entry as _, executor as _, jobs as _,
    read as _, rows as _, rows_read as _, slot_in as _,
};
use keystead::planted::{Bug as _, Loss as _, lost_proposal as _, planted as _};
#[cfg(feature = "planted-bugs")]
use keystead::planted::{choose as _, lose_proposals as _, proposals_lost as _};
use keystead::raft::network::kind::{
    APPEND as _, CONFIRM as _, HEAR as _, HEARTBEAT as _, LAST as _, PRE_VOTE as _, SNAPSHOT_CHUNK as _,
    SNAPSHOT_END as _, TRANSFER as _, VOTE as _,
};
use keystead::raft::network::{
    GroupNetwork as _, RaftNetworkConfig as _, RaftTransport as _, ReceptionConfig as _, Receptions as _,
    ReplicaClient as _, TransferStatus as _, Transfers as _, dispatch as _, end_of_voter as _, followed as _,
    is_handed_over as _, kind as _, lacks_entries as _, without_end as _,
};
use keystead::raft::{
    Chunk as _, Committed as _, Confirmer as _, Deed as _, ELECTION as _, ElectionStats as _, Entry as _,
    EntryPayload as _, Group as _, GroupConfig as _, GroupStatus as _, LeaderId as _, LeaderObserver as _,
    Leadership as _, LogId as _, LogPayload as _, LogPlace as _, LogStore as _, Machine as _, MachineAdapter as _,
    Outcome as _, PULSE as _, Pieces as _, RaftHandle as _, Reason as _, ReplicaNode as _, SavedVote as _,
    SnapshotData as _, SnapshotMeta as _, SnapshotSource as _, SpoolDir as _, Standing as _, StoredMembership as _,
    TypeConfig as _, Verdict as _, VerdictReceiver as _, Vote as _, Witness as _, answer_questions as _,
    decode_entry as _, decode_entry_id as _, decode_log_id as _, decode_vote as _, encode_entry as _,
    encode_log_id as _, encode_vote as _, network as _, only_voter as _, term_of as _,
};
use keystead::ring::{
    LOAD_BOUND_PERCENT as _, Placement as _, RingNode as _, VIRTUAL_NODES as _, partition_of as _, place as _,
    slot_range as _, why as _,
};
use keystead::storage::appending::Appending as _;
use keystead::storage::backend::conformance::{Model as _, loaded as _, run as _};
#[cfg(feature = "fjall")]
use keystead::storage::backend::{FjallBackend as _, FjallConfig as _};
use keystead::storage::backend::{
    LANDED as _, LandingBackend as _, MemoryBackend as _, PackedRows as _, ROW_HEAD as _, Received as _,
    ReopeningBackend as _, ReplicaKey as _, Rows as _, SledBackend as _, SledConfig as _, StateBackend as _,
    conformance as _, put_row as _,
};
use keystead::storage::disk::{
    DirLock as _, Disk as _, DiskFile as _, DiskRoom as _, OpenMode as _, StdDisk as _, is_full as _,
};
use keystead::storage::log::{
    GroupLog as _, LogConfig as _, LogExtent as _, LogHealth as _, LogStats as _, Recovery as _, ReplicaKey as _,
    SharedLog as _, is_disk_full as _,
};
use keystead::storage::{appending as _, backend as _, disk as _, log as _};
use keystead::types::msgpack::{MAX_DEPTH as _, from_slice as _};
use keystead::types::{
    AckLevel as _, Codec as _, Condition as _, Cursor as _, Eviction as _, GridId as _, GroupId as _, HybridTime as _,
    Incarnation as _, JobId as _, JobInfo as _, JobState as _, JobStep as _, Json as _, KeyCodec as _, Lately as _,
    MAX_AHEAD_MS as _, MAX_GIVEN_UP as _, MAX_TTL_MS as _, MapDescriptor as _, MapId as _, MapOptions as _,
    MapSpec as _, Msgpack as _, NodeId as _, NumberRange as _, Numbers as _, Op as _, PartitionId as _, Plain as _,
    Position as _, Reach as _, ReadLevel as _, RemovalCause as _, ReplicaId as _, Reply as _, ReplyBody as _,
    Request as _, RunId as _, SLOTS as _, Schema as _, Served as _, SessionId as _, SessionStamp as _, Slot as _,
    StoredValue as _, Target as _, TaskPayload as _, Took as _, Value as _, ValueCodec as _, WatchEvent as _,
    WatchKeys as _, WatchKind as _, WatchMessage as _, WatchRequest as _, WatchStart as _, WatchToken as _,
    affinity_of as _, check_ttl as _, msgpack as _, read_value as _, rewrite_value as _, slot_of as _, whole_ms as _,
    write_value as _,
};
use keystead::{
    Grid as _, GridBuilder as _, api as _, cli as _, client as _, clock as _, compute as _, config as _, error as _,
    failpoint as _, grid as _, membership as _, meta as _, net as _, node as _, partition as _, planted as _,
    raft as _, ring as _, storage as _, types as _,
};
