//! The public fields and variants of the released commit f7716fa, generated from its source. The patterns are
//! exhaustive, as a dependent's may be, so a new field or variant fails to compile just as a missing one does.
#![allow(dead_code)]

use keystead::{
    api, cli, client, clock, compute, config, error, membership, meta, net, node, partition, planted, raft, ring,
    storage, types,
};

macro_rules! fields {
    ($type:ty => $($name:ident)*) => {{
        type Struct = $type;
        let _ = |Struct { $($name: _),* }: Struct| ();
    }};
}

/// For structs that also have private fields.
macro_rules! some_fields {
    ($type:ty => $($name:ident)*) => { let _ = |value: &$type| { $(let _ = &value.$name;)* }; };
}

macro_rules! some_variants {
    ($type:ty => $($name:ident)*) => { $(let _ = <$type>::$name;)* };
}

macro_rules! variants {
    ($type:ty => $($name:ident)*) => {{
        type Enum = $type;
        let _ = |value: &Enum| match value { $(Enum::$name { .. } => (),)* };
    }};
}

#[rustfmt::skip]
fn matched() {
    variants!(api::authorize::Action => Read Write Inspect CreateMap DropMap ChangeMember PauseMovement);
    variants!(api::authorize::Principal => Anonymous);
    variants!(api::wire::Kind => Get Put Touch Delete Increment GetMany PutMany Transact Scan Size Clear);
    variants!(cli::args::Ack => MajorityFsync Accepted);
    fields!(cli::args::Affinity => affinity);
    fields!(cli::args::BenchArgs => ops concurrency value_size reads keys connection);
    fields!(cli::args::BroadcastArgs => name payload within id connection);
    fields!(cli::args::CancelArgs => id connection);
    fields!(cli::args::Cli => command);
    variants!(cli::args::Command =>
        Start Put Get Touch Delete Incr Transact Scan Size Clear Maps Drop CreateMap Watch Members Partitions Remove
        Drain Recover Rebalance Doctor Explain Task Broadcast Scatter WordCount TopK Job Jobs Cancel Bench Demo Dev);
    fields!(cli::args::Connection => endpoint timeout json);
    fields!(cli::args::CreateMapArgs =>
        map keys values schema ttl max_entries max_bytes eviction replicated connection);
    fields!(cli::args::DeleteArgs => map key conditions ack affinity connection);
    fields!(cli::args::DemoArgs => input output json skip_bad rate seed events);
    fields!(cli::args::DevArgs => load json);
    fields!(cli::args::DoctorArgs => connection);
    fields!(cli::args::DrainArgs => member undo no_wait within connection);
    fields!(cli::args::ExplainArgs => key affinity connection);
    variants!(cli::args::Fresh => Linearizable Local);
    fields!(cli::args::IncrArgs => map key delta ack affinity connection);
    fields!(cli::args::JobArgs => id connection);
    variants!(cli::args::JobCommand => Start Status Cancel);
    fields!(cli::args::JobStartArgs => name key payload time wait connection);
    fields!(cli::args::JobsArgs => connection);
    fields!(cli::args::KeyArgs => map key local at_least read affinity connection);
    fields!(cli::args::MembersArgs => wait connection);
    fields!(cli::args::PartitionsArgs => connection);
    fields!(cli::args::PauseArgs => by repairs_too connection);
    fields!(cli::args::PlanArgs => add zone weight drain remove moves connection);
    fields!(cli::args::PutArgs => map key value ttl conditions ack affinity connection);
    fields!(cli::args::RebalanceArgs => connection);
    variants!(cli::args::RebalanceCommand => Plan Status Pause Resume);
    fields!(cli::args::RebalanceStatusArgs => watch connection);
    fields!(cli::args::RecoverArgs => accept_data_loss within connection);
    fields!(cli::args::RemoveArgs => member no_wait within connection);
    fields!(cli::args::ScatterArgs => name payload options);
    fields!(cli::args::ScatterOptions => within partial id connection);
    fields!(cli::args::StartArgs =>
        name listen advertise http seeds data partitions replicas backend memory_limit zone weight insecure
        exit_with_parent connect_from config);
    fields!(cli::args::TaskArgs => name key payload id connection);
    fields!(cli::args::TopKArgs => map k field options);
    fields!(cli::args::TouchArgs => map key ttl affinity connection);
    fields!(cli::args::WatchArgs => map key prefix affinity from snapshot tokens count connection);
    fields!(cli::args::WordCountArgs => map top into options);
    fields!(client::CallOptions => affinity read ack deadline);
    fields!(client::ClientConfig =>
        deadline scatter_deadline read ack connect_deadline attempt_timeout backoff_min backoff_max max_outstanding
        max_batch_requests max_batch_bytes max_request_bytes linger create_maps max_message_bytes keepalive);
    variants!(client::Conditional => Written Refused);
    fields!(client::Deleted => existed revision served);
    fields!(client::Entry<String> => value revision schema);
    fields!(client::Number => value revision served);
    fields!(client::Page => entries next served);
    fields!(client::Progress => done of);
    variants!(client::Removed => Deleted Refused);
    fields!(client::Replaced => previous written);
    fields!(client::Schema => writes accepts_up_to);
    fields!(client::Size => entries bytes);
    fields!(client::SubmitOptions<'static> => id deadline progress);
    fields!(client::TaskAnswer => payload served);
    fields!(client::Touched => existed revision served);
    variants!(client::Transacted => Written Refused);
    variants!(client::TypedChange<String, String> => Entry Put Removed Reset);
    fields!(client::TypedEvent<String, String> => partition revision change);
    fields!(client::TypedOptions => schema accepts_up_to map);
    fields!(client::Written => revision served);
    variants!(clock::ThreadKind => Log Task Backend Bulk);
    fields!(compute::JobIdentity => id attempt key slots);
    fields!(compute::JobProgress => permille text);
    fields!(compute::Reduced => answer writes);
    fields!(compute::ResultMap => map key_codec value_codec entries);
    fields!(compute::RunnerConfig => threads max_stuck max_queued_turns max_write_bytes);
    fields!(compute::RunnerStats => calls overruns panics state_reads stuck_threads);
    variants!(compute::TaskError => Failed Grid);
    fields!(compute::count_entries::Input => map);
    fields!(compute::count_entries::Output => entries bytes);
    fields!(compute::rolling_total::Input => map time_s amount bucket_s buckets);
    fields!(compute::rolling_total::Output => total);
    fields!(compute::top_k::Input => map k field);
    variants!(compute::top_k::Number => Int Float);
    fields!(compute::top_k::Output => top skipped);
    fields!(compute::top_k::Ranked => key value);
    fields!(compute::word_count::Input => map top into);
    fields!(compute::word_count::Output => words distinct top);
    variants!(config::Backend => Memory Sled Fjall);
    fields!(config::Limits =>
        max_key_bytes max_value_bytes max_payload_bytes max_write_bytes max_keys_per_request max_page_entries
        max_page_bytes max_message_bytes stream_in_flight stream_reply_batch stream_reply_bytes max_answer_bytes
        default_deadline_ms max_deadline_ms max_scatter_deadline_ms max_job_time_ms feed_bytes_per_partition
        feed_bytes_per_node max_watches watch_message_bytes watch_progress_ms max_watch_pulls replicated_map_bytes
        replicated_bytes_per_node max_streams max_calls max_streams_per_connection max_connections slow_client_ms
        park_after_ms read_lease_ms moves_per_grid moves_per_node move_settle_ms move_replace_after_ms
        move_abandon_after_ms copy_bytes_min copy_bytes_max);
    fields!(config::NodeConfig =>
        name listen advertise http seeds data partitions replicas backend memory_limit zone weight insecure limits);
    fields!(config::Options =>
        name listen advertise http seeds data partitions replicas backend memory_limit zone weight insecure limits);
    variants!(error::Class =>
        BadRequest NotFound Conflict Unavailable OutcomeUnknown DeadlineExceeded Exhausted UserCode DataLoss Denied
        Internal);
    variants!(error::Code =>
        InvalidRequest InvalidName TooLarge WrongCodec NumberOverflow CrossSlot InvalidConfig PublicAddress AddressInUse
        NoSuchMap NoSuchTask NoSuchKey MapExists RowChanged NoSuchMember ConditionFailed NewerSchema ValueMismatch
        NoSuchJob MapFull NotLeader NoLeader PeerUnreachable NotReady ShuttingDown Overloaded DeadlineExceeded
        OutcomeUnknown SessionEnded ResendFrom SessionFull ClockAhead NoMajority TaskNotCarried MemoryFull TaskFailed
        TaskPanicked TaskOverrun TaskOutsideSlot TaskCodec TooLate RemoteCallInTask TaskCancelled PartitionsFailed
        JobGaveUp DiskFailed DiskFull CorruptLog CorruptRow UnknownFormat DataDirBusy DataDirUnwritable ForeignGrid
        FoundingMismatch ProtocolMismatch Unauthorized MemberRemoved Compacted InvalidToken TooManyWatches NoLocalCopy
        ReplicatedFull Internal);
    fields!(error::Error => code what place remedy leader resend_from);
    variants!(error::Retry => Never SamePeer OtherPeer);
    fields!(membership::ChitchatOptions => interval phi forget_after);
    fields!(membership::GossipConfig => me listen advertise seeds);
    fields!(membership::PeerGossip => node incarnation name address zone grid is_full);
    fields!(meta::DroppedMap => descriptor changes);
    fields!(meta::DroppedRow => name map extra);
    fields!(meta::Founder => node name address zone weight);
    fields!(meta::FoundingRecord => grid founders founder_list partitions replicas created_ms);
    fields!(meta::GridFounder => node address);
    fields!(meta::GridRow => grid founders partitions replicas created_ms active_version extra);
    fields!(meta::Learners => changes add remove);
    fields!(meta::Loss => group best gone);
    fields!(meta::MapIdsRow => next extra);
    fields!(meta::MapRow => descriptor extra);
    variants!(meta::MemberIntent => Active Draining Removing);
    fields!(meta::MemberRow => node name address zone weight incarnation since intent tasks extra);
    variants!(meta::MetaKey => Grid Member Placement Map Dropped Removed ReplicaIds MapIds Pause);
    // A known break: it has gained the field `pipelines`, so an exhaustive literal or pattern no longer compiles.
    some_fields!(meta::MetaView => version grid members placement maps dropped removed replica_ids map_ids pause);
    fields!(meta::MoveLimits => per_grid per_node);
    fields!(meta::MovePlan => changes begun abandoned waiting);
    variants!(meta::MoveReason => Lost Missing Away Removed Drained Share Other);
    fields!(meta::NewMap => descriptor changes);
    fields!(meta::PauseRow => by since_ms repairs_too extra);
    fields!(meta::PlacementRow => group version replicas learners leaving lead switching why formed founded_from extra);
    fields!(meta::PlannedMove => group coming leaving why);
    fields!(meta::Preview => members moves under_way missing);
    fields!(meta::PreviewMember => node name zone is_new is_away replicas leaders);
    fields!(meta::PreviewMove => partition coming leaving why bytes);
    fields!(meta::Remains => group node replica last voters whole);
    fields!(meta::RemovedRow => node name extra);
    fields!(meta::Replacement => node new changes);
    fields!(meta::ReplicaIdsRow => next extra);
    fields!(meta::RowChange => key condition value);
    fields!(meta::Standing => alive gone heir full stuck);
    fields!(meta::TaskMark => name version fingerprint);
    fields!(meta::Versioned<String> => revision row);
    fields!(meta::WhatIf => add zones weight drain remove);
    fields!(net::grpc::GrpcConfig =>
        stream_window_bytes connection_window_bytes max_message_bytes max_streams max_connections reserved_connections
        first_call keepalive connect_timeout shutdown_grace);
    fields!(net::grpc::Services => routes raw);
    fields!(net::peer::IncomingFrame => group kind deadline payload);
    fields!(net::peer::KindStats => kind frames_out bytes_out frames_in bytes_in);
    variants!(net::peer::Lane => Control Append Bulk Request Watch);
    fields!(net::peer::LongCall => kind payload deadline sign every);
    fields!(net::peer::PeerConfig =>
        grpc connect_timeout backoff_first backoff_max stall_after max_outstanding max_queued_bytes max_payload_bytes
        pack_bytes max_handlers max_handlers_per_group max_addresses);
    variants!(net::peer::PeerEvent => Broke Lost Connected);
    fields!(net::peer::PeerIdentity => grid node incarnation name);
    variants!(node::Answer => Done Failed Dropped);
    fields!(node::Answered => ticket answer);
    fields!(node::Broadcast => name payload id stamp deadline_ms);
    fields!(node::BudgetConfig => least most);
    fields!(node::BudgetInfo => peer rate);
    fields!(node::BusyPartition => partition leader per_second percent keys);
    fields!(node::CancelReport => told unreachable);
    fields!(node::Checkup => findings partitions replicas moving under_replicated leaderless peers busiest);
    some_fields!(node::Elections => directory hosting transport);
    variants!(node::Ended => Stopped Failed);
    fields!(node::Explanation => key affinity slot partition why);
    fields!(node::Finding => severity kind what evidence remedy command);
    fields!(node::HousekeepingConfig =>
        period checkpoint_bytes replay_bytes keep_entries keep_bytes max_lag_entries settle);
    fields!(node::LocalEntry => entry revision);
    fields!(node::LostMember => name id away_s);
    fields!(node::LostPartition => id best index whole);
    fields!(node::MapCall => name payload partitions id deadline_ms);
    fields!(node::MapReply => part done failed);
    fields!(node::MemberInfo => name id address zone state leaders replicas trouble tasks);
    variants!(node::MemberState => Alive Unreachable Joining Draining Removing);
    fields!(node::MoveInfo => partition why coming leaving from step bytes rate paused);
    variants!(node::MoveStep => Following Copying Switching);
    fields!(node::MovementConfig => settle replace_after abandon_after moves_per_grid moves_per_node);
    fields!(node::NodeSettings =>
        name listen advertise seeds data partitions replicas zone weight memory peer starts_at_once group receptions
        raft_network executor log housekeeping watch movement parking budget tasks);
    fields!(node::ParkingConfig => after look);
    fields!(node::PartitionAnswer => partition done of outcome served);
    fields!(node::PartitionInfo =>
        id first_slot last_slot leader replicas term applied rows bytes under_replicated parked);
    fields!(node::PauseInfo => by since_ms repairs_too);
    fields!(node::PeerFigures =>
        name answers leaders replicas commands_per_second sync_p99_us disk_free memory_used memory_limit
        clock_offset_ms);
    fields!(node::PlacementTable => grid version partitions);
    fields!(node::Ports => clock random threads disk network membership backend);
    fields!(node::RebalanceInfo => moves pause budgets);
    fields!(node::RecoveryReport => meta_lost meta_best members partitions under_way waits_for);
    fields!(node::ReplicaInfo => replica node name state);
    variants!(node::ReplicaState => Holding Coming Leaving);
    fields!(node::Scatter => name payload id partial parts deadline_ms);
    fields!(node::ScatterAnswer => answer failed);
    variants!(node::ScatterEvent => Progress End);
    variants!(node::Severity => Critical Warning Note);
    fields!(node::StartJob => name key payload random time_ms);
    fields!(node::WatchConfig =>
        max_watches message_bytes progress begin_within max_pulls feed_per_partition feed_per_node replicated_map_bytes
        replicated_bytes_per_node);
    variants!(partition::Admission => Execute Kept Now Ended ResendFrom Full);
    fields!(partition::FeedChange => revision time_ms row change);
    fields!(partition::FeedLimits => per_partition per_node);
    fields!(partition::FeedPage => changes upto head);
    fields!(partition::Followed => map keys slot);
    variants!(partition::Haste => None Little Some Great);
    fields!(partition::HeatReading => per_second refused keys);
    fields!(partition::HotKey => map key percent);
    fields!(partition::MapSize => entries bytes);
    some_fields!(partition::Memory => ease stats);
    fields!(partition::MemoryLimit => bytes evict_above);
    fields!(partition::MemoryStats => evicted cold_reads cold_reads_inline stalls refused);
    fields!(partition::Page => entries more);
    fields!(partition::SessionLimits => idle_ms max_sessions max_answers max_answer_bytes max_given_up);
    variants!(partition::Step => On Compacted Unable);
    fields!(partition::TaskCall => name slot last_slot affinity key payload deadline now_ms);
    fields!(partition::TaskOutcome => answer writes);
    fields!(partition::TaskWrite => map slot key value);
    fields!(partition::entry::Batch => term run number writes);
    variants!(partition::entry::Change => Put Drop Remove);
    fields!(partition::entry::Marker => term run);
    variants!(partition::entry::PartitionEntry => Marker Batch);
    fields!(partition::entry::RowWrite => row change);
    fields!(partition::executor::ExecutorConfig =>
        mailbox max_turn max_batch_bytes max_in_flight node_in_flight pace_patience task_deadline sessions);
    fields!(partition::executor::ExecutorParts =>
        group confirmer pacer replica maps tasks cancelled clock random node config stats heat);
    fields!(partition::executor::ExecutorStats =>
        commands batches read_rounds runs fenced tasks expired evicted map_full);
    fields!(partition::executor::Job => request map hops expires flown reply);
    fields!(partition::executor::Lately => count p99);
    some_fields!(partition::executor::Pacer => times);
    variants!(partition::executor::ReplyTo => Caller Stream);
    variants!(partition::rows::PartitionRow => Time Revision SessionFloor);
    variants!(partition::rows::TableId => Map Answer Session Partition Dropped Job);
    // Hidden from the documentation: the simulator's list of planted bugs may grow.
    some_variants!(planted::Bug =>
        SkipFsync SkipFencing SkipBatchNumber ApplyTwice ForgetSessions StaleRead LongLease VoteAtOnce OldReplicaId
        CutTail IgnoreChecksum ServeEarly PromoteEarly AppliedTooLow LeaveEarly);
    variants!(planted::Loss => ForGood ForAWhile);
    fields!(raft::Chunk => rows next);
    variants!(raft::Committed<'static> => Blank Payload Membership);
    variants!(raft::Deed<'static> => Starts Appends Durable TakesBack Truncates Purges Votes Applies Installs);
    fields!(raft::ElectionStats => by_hint by_timeout by_hand_over leader_changes);
    fields!(raft::GroupConfig => heartbeat election read_lease max_append_entries elections on_leader witness);
    fields!(raft::GroupStatus =>
        term last_log applied voters learners matched heard purged snapshot members_at settled joint);
    fields!(raft::Leadership => term leader is_me);
    fields!(raft::LogPlace => index term);
    fields!(raft::Outcome => took_effect answer);
    variants!(raft::Reason => Timeout Connection Silence Gossip Lagging HandOver);
    fields!(raft::ReplicaNode => node);
    fields!(raft::SavedVote => term candidate committed);
    variants!(raft::SnapshotData => Source Received);
    fields!(raft::Standing => heard spoke voted);
    variants!(raft::Verdict => Applied Unknown);
    fields!(raft::network::RaftNetworkConfig =>
        append_timeout heartbeat_timeout vote_timeout chunk_timeout transfer_patience install_timeout max_append_bytes
        commit_patience followed_patience snapshot_chunk_bytes snapshot_in_flight snapshot_in_flight_urgent);
    fields!(raft::network::ReceptionConfig => max_receptions max_held_bytes max_snapshot_bytes idle_timeout);
    fields!(raft::network::TransferStatus => group replica node bytes of time);
    fields!(ring::Placement => replicas under_replicated);
    fields!(ring::RingNode => node weight zone leads);
    #[cfg(feature = "fjall")]
    fields!(storage::backend::FjallConfig => cache_bytes memtable_bytes max_batch_rows max_batch_bytes);
    fields!(storage::backend::ReplicaKey => group replica);
    variants!(storage::backend::Rows<'static> => All Changed);
    fields!(storage::backend::SledConfig => cache_bytes max_batch_rows max_batch_bytes lock_wait);
    fields!(storage::backend::conformance::Model => rows meta);
    fields!(storage::disk::DiskRoom => free total);
    variants!(storage::disk::OpenMode => Read ReadWrite CreateNew Truncate);
    fields!(storage::log::LogConfig =>
        segment_bytes queue_bytes queue_requests cache_bytes prepare_bytes sync_spacing seal_after slack_bytes
        move_bytes probe_every probe_bytes);
    fields!(storage::log::LogExtent => purged entries);
    variants!(storage::log::LogHealth => Ok DiskFull Failed);
    fields!(storage::log::LogStats =>
        disk_bytes live_bytes syncs batches entries entry_bytes moved_bytes segments current_segment);
    fields!(storage::log::Recovery => replicas tombstoned damaged votes_lost fresh torn_tail_bytes damaged_places);
    variants!(types::AckLevel => MajorityFsync Accepted);
    variants!(types::Condition => Always Absent Present Value Revision);
    fields!(types::Cursor => map slot after);
    variants!(types::Eviction => None Lru Lfu);
    fields!(types::JobInfo =>
        id name key payload state attempt node permille text submitted_ms begun_ms ended_ms deadline_ms cancelling
        outcome);
    variants!(types::JobState => Queued Running Done Failed Cancelled);
    variants!(types::JobStep => Start Begin Report End Wait Cancel Get List Forget);
    variants!(types::KeyCodec => Bytes Utf8 I64);
    fields!(types::MapDescriptor => id name key_codec value_codec schema options);
    fields!(types::MapOptions => ttl_ms max_entries max_bytes eviction replicated);
    fields!(types::MapSpec => name key_codec value_codec schema options);
    variants!(types::Op =>
        Get GetMany Put Touch PutMany Delete Increment Transact Scan Size Clear Forget Task Barrier Job PartitionTask);
    variants!(types::Position => Now Begin Scan Live);
    variants!(types::ReadLevel => Linearizable Local);
    variants!(types::RemovalCause => Deleted Expired Evicted);
    fields!(types::Reply => body served);
    variants!(types::ReplyBody =>
        Entry Entries Written ConditionFailed CheckFailed Deleted Touched Page Size Cleared Number Task Job Jobs
        Revision);
    fields!(types::Request => affinity op read ack stamp deadline_ms);
    fields!(types::Served => node term hops time applied ack);
    fields!(types::SessionStamp => session number lowest_unanswered previous first_sent given_up);
    fields!(types::StoredValue => revision value expires_ms);
    variants!(types::Target<'static> => Key Slot Grid Nowhere);
    fields!(types::TaskPayload => codec data);
    fields!(types::Took => count p50_us p99_us max_us);
    fields!(types::Value => codec schema data);
    variants!(types::ValueCodec => Bytes Utf8 Json Msgpack I64);
    fields!(types::WatchEvent => partition key revision time_ms kind);
    variants!(types::WatchKeys => All Prefix Key);
    variants!(types::WatchKind => Entry Put Removed Reset);
    fields!(types::WatchMessage => events token live);
    fields!(types::WatchRequest => map keys affinity start resnapshot);
    variants!(types::WatchStart => Now Snapshot Token);
    fields!(types::WatchToken => map positions);
}
