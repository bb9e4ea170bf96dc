//! The public methods and associated constants of the released commit f7716fa, generated from its source. This file
//! only has to compile. Nothing may be removed from it.
#![allow(deprecated)]
#![allow(dead_code, clippy::let_underscore_future, clippy::let_unit_value)]

use bytes::Bytes;
use keystead::{
    Grid, GridBuilder, client, clock, compute, config, error, membership, meta, net, node, partition, planted, raft,
    storage, types,
};
use std::future::Ready;
use std::path::PathBuf;

macro_rules! members {
    ($type:ty => $($name:ident)*) => { $(let _ = <$type>::$name;)* };
}

macro_rules! trait_methods {
    ($trait:path => $($name:ident)*) => {{
        fn of<T: $trait>() { $(let _ = <T as $trait>::$name;)* }
    }};
}

fn any<T>() -> T {
    unreachable!("never called")
}

#[rustfmt::skip]
fn named() {
    members!(Grid => builder address http_address node wait_ready client watch ended shutdown);
    members!(GridBuilder =>
        config name listen partitions replicas memory example task_version ports memory_limit start);
    members!(client::Client =>
        connect builder execute members remove_member drain_member plan_rebalance rebalance pause_rebalance
        resume_rebalance partitions doctor placement maps create_map create_map_as time broadcast scatter cancel job
        cancel_job jobs recover transaction size clear drop_map watch);
    members!(client::ClientBuilder => network random config connect);
    trait_methods!(client::Codec<String> => encode decode rewrite);
    members!(client::Conditional => is_written);
    trait_methods!(client::FromKey => from_key);
    trait_methods!(client::MapKey => to_key read_key);
    members!(client::Schema => of);
    members!(client::Transaction => commit);
    members!(client::TypedMap<i64, String> =>
        open open_with name get entry put put_with_ttl touch put_if_absent replace compare_and_set get_and_put delete
        get_and_delete remove_if remove_if_is get_local clear scan size watch);
    members!(client::TypedWatch<String, String> => next token);
    members!(client::Watch => next token into_stream);
    members!(client::WatchBuilder => from snapshot start);
    members!(clock::Awake => since);
    members!(clock::Gate => new shut open opened poll_open current);
    members!(clock::Instant => now elapsed saturating_duration_since);
    members!(clock::Interval => tick);
    trait_methods!(clock::Random => next_u64);
    members!(clock::ThreadKind => bulk_unless);
    trait_methods!(clock::Threads => run inline);
    trait_methods!(clock::WallClock => unix_ms);
    members!(compute::Cursor => ended);
    members!(compute::JobContext =>
        new id attempt key slots is_ending ending check execute get_stored put_value page is_local);
    trait_methods!(compute::JobGrid => execute confirm descriptor page);
    members!(compute::PartitionContext => slots now_ms replicated page get_value put_value delete);
    members!(compute::PartitionScan => new partition slots reads page);
    members!(compute::Registry =>
        new with_builtins example names check_job job check_scatter scatter_map scatter_combine scatter_reduce);
    members!(compute::Replicated => get_value);
    trait_methods!(compute::Scatter => map combine reduce);
    members!(compute::TaskContext => key now_ms replicated reads get_value put_value delete scan);
    members!(compute::ThreadPoolRunner => new stats);
    members!(compute::top_k::Number => compare);
    members!(config::Limits => check);
    members!(config::NodeConfig => from_options check);
    members!(config::Options => from_toml from_file from_variables or gather);
    members!(error::Code => ALL facts);
    members!(error::Code => from_number grpc exit_status retry may_pass);
    members!(error::Error => resend_from of_unsure_write cannot_listen brief);
    members!(membership::ChitchatGossip => advertised);
    members!(membership::ChitchatMembership => new launch);
    trait_methods!(membership::Gossip => live announce_grid announce_full seek leave);
    trait_methods!(membership::Membership => start);
    members!(meta::FoundingRecord => encode decode check_settings);
    members!(meta::MetaKey => parse);
    members!(meta::MetaView =>
        may_move may_copy set partitions partition_of placement_of replicas held_by is_given_up member address map
        map_by_id ring_nodes table);
    members!(meta::MoveReason => is_repair name of_name sentence);
    members!(meta::PauseRow => allows);
    members!(meta::PlacementRow => is_moving target all);
    trait_methods!(meta::Row => encode decode);
    members!(meta::TaskMark => shown);
    trait_methods!(net::Listener => accept local_addr);
    trait_methods!(net::Network => connect listen);
    members!(net::grpc::GatedIo => new);
    trait_methods!(net::grpc::RawService => opening serve);
    trait_methods!(net::peer::AddressBook => address_of);
    members!(net::peer::FalseAlarms => was_there factor);
    trait_methods!(net::peer::PeerHandler => handle);
    members!(net::peer::PeerTransport =>
        new call call_long call_address call_address_long service reset disconnect events stats shutdown);
    members!(node::Checkup => is_well);
    trait_methods!(node::ComputeService => broadcast scatter start_job job jobs cancel_job cancel);
    members!(node::Elections => new take_over work);
    trait_methods!(node::GridService =>
        execute submit_here trouble watch get_local ensure_map drop_map fresh_maps maps intend preview rebalance pause
        members doctor partitions recover grid placement explain time tasks ready stopping at_once wait_ready metrics);
    members!(node::MoveInfo => seconds_left);
    members!(node::Node =>
        address id ended shutdown votes_in parked leads living purged_to watch_facts replica_rows housekeeping
        network_stats remote_state_reads log_stats);
    members!(node::Ports => with_backend);
    members!(node::RecoveryReport => is_whole);
    members!(node::Stamped => stamp answered);
    members!(node::Stamper => new stamp);
    members!(node::StreamReply => new withdraw);
    members!(node::WatchConfig => feed_limits);
    members!(partition::Cancelled => insert contains count cancelled);
    members!(partition::CopyPool => new used);
    members!(partition::Ease => set);
    members!(partition::Feed => reset append is_followed head extent);
    members!(partition::FeedPool => new feed bytes);
    members!(partition::Fence => admit_marker admit_batch encode decode);
    members!(partition::Hand => is_at_the_start);
    members!(partition::Heat => answered refused read);
    members!(partition::MapCopies => get insert remove);
    members!(partition::MapCopy => new id begin take get revision trouble size);
    trait_methods!(partition::MapDirectory => map copy partitions);
    members!(partition::MapSize => with);
    members!(partition::Memory =>
        limit used dirty account excess wants_checkpoints is_stalled is_exhausted set_exhausted made_room wanted
        replicas);
    members!(partition::ReplicaState =>
        checkpoint_for_memory warm sweep evictable_bytes cold_rows follow write_as load end_soon close keep_feed feed
        may_block get expiry next_expiry time_ms scan first_from answers map_size map_sizes applied_index applied_now
        may_serve size held_bytes memory held_from checkpoint_index);
    members!(partition::Sessions => new len is_empty admit record take_lots expire);
    trait_methods!(partition::SlotView => get descriptor scan replicated page);
    members!(partition::TaskCall => slots slot_of);
    trait_methods!(partition::TaskRunner => run names state_reads stuck_threads);
    members!(partition::View =>
        new now_ms set_now take_hidden expiry row_len get contains pending_number write settle entry);
    members!(partition::entry::PartitionEntry => encode decode);
    members!(partition::entry::RowWrite => put drop remove value);
    members!(partition::executor::Executor => start submit submit_or_refuse heat leads is_unreadable stop);
    members!(partition::executor::Pacer => new is_lull);
    members!(partition::executor::ReplyTo => send is_closed);
    members!(partition::executor::Times => look);
    members!(planted::Bug => ALL name named);
    members!(raft::Confirmer => new is_free confirm hear_from);
    members!(raft::Group =>
        receive listen_anew standing lease stand start id replica raft leadership leadership_now propose saved_vote log
        confirm_leadership initialize add_learner change_voters remove_learners transfer_leadership checkpoint purge
        has_forgotten knows_members has_stopped status term_of shutdown pulse mind_own_timers voter_sets is_parked acts
        park wake heard rouse);
    members!(raft::GroupConfig => unhurried);
    members!(raft::GroupStatus => hears has_caught_up is_close);
    members!(raft::LogStore => new log saved_vote last apply_all goes_on go_on_behind);
    trait_methods!(raft::Machine => apply must_wait wait is_followed applied checkpoint snapshot install);
    members!(raft::Pieces => len is_empty get in_order);
    members!(raft::Reason => text);
    trait_methods!(raft::SnapshotSource => chunk bytes trailer);
    members!(raft::SpoolDir => open);
    members!(raft::VerdictReceiver => wait);
    members!(raft::network::GroupNetwork => new counted knowing);
    trait_methods!(raft::network::RaftTransport => call call_long);
    members!(raft::network::Receptions => new spooling counted forget);
    members!(raft::network::TransferStatus => bytes_left seconds_left);
    members!(raft::network::Transfers => rest set_rate set_urgent hurries_to rate bytes all);
    trait_methods!(storage::appending::Appending => append finish);
    #[cfg(feature = "fjall")]
    members!(storage::backend::FjallBackend => open);
    #[cfg(feature = "fjall")]
    members!(storage::backend::FjallConfig => within);
    members!(storage::backend::LandingBackend => open keeping into_database);
    members!(storage::backend::MemoryBackend => path);
    members!(storage::backend::PackedRows => len is_empty bytes);
    members!(storage::backend::SledBackend => open);
    members!(storage::backend::SledConfig => within);
    trait_methods!(storage::backend::StateBackend =>
        name takes_changes serves_rows get_many get load ahead checkpoint wants_all install remove replicas);
    members!(storage::backend::conformance::Model => checkpoint install);
    trait_methods!(storage::disk::Disk =>
        create_dir_all list open create_large rename remove sync_dir lock room lag read write_atomically);
    trait_methods!(storage::disk::DiskFile => read_exact_at write_all_at sync_data len is_empty set_len);
    members!(storage::log::GroupLog =>
        save_vote save_committed truncate_after purge read before_last extent vote committed refused key);
    members!(storage::log::LogExtent => last);
    members!(storage::log::SharedLog =>
        open register tombstone group replicas tombstones pinning health is_full stats took shutdown);
    members!(types::Cursor => at_slot to_token from_token);
    members!(types::Eviction => name);
    members!(types::GroupId => META partition);
    members!(types::HybridTime => from_ms ms tick too_far_ahead);
    members!(types::JobId => new slot);
    members!(types::JobState => ended name);
    members!(types::KeyCodec => name);
    members!(types::Lately => took summary);
    members!(types::MapDescriptor => affinity);
    members!(types::MapOptions => is_default is_limited ttl max_entries max_bytes eviction replicated check);
    members!(types::MapSpec => schema options matches descriptor);
    members!(types::Numbers => begin is_idle lowest answered give_up any_given_up is_full given_up_before);
    members!(types::Op => target routing_key slot is_task task_id map is_read);
    members!(types::PartitionId => group);
    members!(types::RemovalCause => from_number name);
    members!(types::Request => reach);
    members!(types::StoredValue => new encode decode expiry_of);
    members!(types::Value => i64);
    members!(types::ValueCodec => name from_number);
    members!(types::WatchToken => is_live revision encode decode to_text from_text);
}

/// Generic methods can only be named together with their type arguments.
fn called() {
    let _ = <Grid>::map::<String, String>(any(), any());
    let _ = <Grid>::map_with::<String, String, client::Msgpack>(any(), any(), any());
    let _ = <Grid>::get_local(any(), any(), any::<Bytes>(), any(), any());
    let _ = <Grid>::submit::<String, String>(any(), any(), any::<Bytes>(), any());
    let _ = <Grid>::broadcast::<String, String>(any(), any(), any());
    let _ = <Grid>::scatter::<String, String>(any(), any(), any());
    let _ = <Grid>::run_job::<String, String>(any(), any(), any::<Bytes>(), any(), any());
    let _ = <GridBuilder>::seeds::<String>(any(), any::<Vec<_>>());
    let _ = <GridBuilder>::data(any(), any::<PathBuf>());
    let _ = <GridBuilder>::task::<
        String,
        String,
        fn(&mut compute::TaskContext<'_>, String) -> Result<String, compute::TaskError>,
    >(any(), any(), any());
    let _ = <GridBuilder>::partition_task::<
        String,
        String,
        fn(&mut compute::PartitionContext<'_, '_>, String) -> Result<String, compute::TaskError>,
    >(any(), any(), any());
    let _ = <GridBuilder>::job::<
        String,
        String,
        fn(compute::JobContext, String) -> _,
        Ready<Result<String, compute::TaskError>>,
    >(any(), any(), any());
    let _ = <GridBuilder>::scatter(any(), any(), any::<compute::word_count::WordCount>());
    let _ = <GridBuilder>::adjust(any(), any::<fn(&mut _)>());
    let _ = <client::Client>::explain(any(), any::<Bytes>(), any());
    let _ = <client::Client>::scatter_typed::<String, String>(any(), any(), any());
    let _ = <client::Client>::scatter_to_parts::<String, String>(any(), any(), any(), any(), any());
    let _ = <client::Client>::broadcast_typed::<String, String>(any(), any(), any());
    let _ = <client::Client>::task_with_id(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::put_with_ttl(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::put_as(any(), any(), any::<Bytes>(), any(), any(), any());
    let _ = <client::Client>::touch(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::start_job(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::wait_job(any(), any(), any(), any::<fn(&_)>());
    let _ = <client::Client>::run_job::<String, String>(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::get_many::<String>(any(), any(), any());
    let _ = <client::Client>::put_many::<String>(any(), any(), any::<Vec<_>>());
    let _ = <client::Client>::put(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::put_if_absent(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::replace(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::get_and_put(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::compare_and_set(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::compare_and_set_revision(any(), any(), any::<Bytes>(), any(), any());
    let _ = <client::Client>::get(any(), any(), any::<Bytes>());
    let _ = <client::Client>::delete(any(), any(), any::<Bytes>());
    let _ = <client::Client>::get_and_delete(any(), any(), any::<Bytes>());
    let _ = <client::Client>::remove_if(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::increment(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::task(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::submit::<String, String>(any(), any(), any::<Bytes>(), any());
    let _ = <client::Client>::scan_page(any(), any(), any::<Bytes>(), any(), any(), any());
    let _ = <client::Client>::scan(any(), any(), any::<Bytes>());
    let _ = <client::Client>::get_local(any(), any(), any::<Bytes>(), any());
    let _ = <client::Schema>::encoded::<String>(any(), any());
    let _ = <client::Schema>::rewritten::<String>(any(), any(), any());
    let _ = <client::Schema>::decoded::<String>(any(), any(), any::<fn() -> _>());
    let _ = <client::Transaction>::check(any(), any::<Bytes>(), any());
    let _ = <client::Transaction>::check_absent(any(), any::<Bytes>());
    let _ = <client::Transaction>::check_present(any(), any::<Bytes>());
    let _ = <client::Transaction>::check_value(any(), any::<Bytes>(), any());
    let _ = <client::Transaction>::put(any(), any::<Bytes>(), any());
    let _ = <client::Transaction>::delete(any(), any::<Bytes>());
    let _ = <client::TypedMap<i64, String>>::update(any(), any(), any::<fn(_) -> _>());
    let _ = <client::TypedMap<i64, String>>::scan_prefix(any(), any::<Bytes>());
    let _ = <client::WatchBuilder>::key(any(), any::<Bytes>());
    let _ = <client::WatchBuilder>::prefix(any(), any::<Bytes>());
    let _ = <client::WatchBuilder>::affinity(any(), any::<Bytes>());
    let _ = <client::WatchBuilder>::typed::<String, String>(any());
    let _ = <clock::Gate>::run::<Ready<()>>(any(), any());
    let _ = <compute::JobContext>::progress(any(), any(), any::<String>());
    let _ = <compute::JobContext>::get::<String>(any(), any(), any());
    let _ = <compute::JobContext>::put::<String>(any(), any(), any(), any());
    let _ = <compute::JobContext>::update::<String>(any(), any(), any(), any(), any::<fn(_) -> _>());
    let _ = <compute::JobContext>::submit::<String, String>(any(), any(), any(), any());
    let _ = <compute::PartitionContext>::get::<String>(any(), any(), any());
    let _ = <compute::PartitionContext>::put::<String>(any(), any(), any(), any());
    let _ = <compute::PartitionContext>::update_as::<String>(any(), any(), any(), any(), any::<fn(_) -> _>());
    let _ = <compute::PartitionScan>::each(any(), any(), any::<fn(&[u8], &_) -> _>());
    let _ = <compute::Registry>::register::<
        String,
        String,
        fn(&mut compute::TaskContext<'_>, String) -> Result<String, compute::TaskError>,
    >(any(), any(), any());
    let _ = <compute::Registry>::register_partition::<
        String,
        String,
        fn(&mut compute::PartitionContext<'_, '_>, String) -> Result<String, compute::TaskError>,
    >(any(), any(), any());
    let _ = <compute::Registry>::register_scatter(any(), any(), any::<compute::word_count::WordCount>());
    let _ = <compute::Registry>::register_job::<
        String,
        String,
        fn(compute::JobContext, String) -> _,
        Ready<Result<String, compute::TaskError>>,
    >(any(), any(), any());
    let _ = <compute::Replicated>::get::<String>(any(), any());
    let _ = <compute::TaskContext>::get::<String>(any(), any(), any());
    let _ = <compute::TaskContext>::get_as::<String>(any(), any(), any(), any());
    let _ = <compute::TaskContext>::put::<String>(any(), any(), any(), any());
    let _ = <compute::TaskContext>::put_as::<String>(any(), any(), any(), any(), any());
    let _ = <compute::TaskContext>::update::<String>(any(), any(), any(), any::<fn(_) -> _>());
    let _ = <compute::TaskContext>::update_as::<String>(any(), any(), any(), any(), any::<fn(_) -> _>());
    let _ = <compute::TaskError>::new(any::<String>(), any::<String>());
    let _ = <error::Error>::new(any(), any::<String>());
    let _ = <error::Error>::at(any(), any::<String>());
    let _ = <error::Error>::remedy(any(), any::<String>());
    let _ = <error::Error>::leader(any(), any::<String>());
    let _ = <error::Error>::internal(any::<String>());
    let _ = <meta::MetaView>::build(any::<Vec<_>>());
    let _ = <meta::MetaView>::may_lead(any(), any(), any::<fn(_) -> _>());
    let _ = <meta::MetaView>::needed_tasks(any(), any::<fn(_) -> _>());
    let _ = <node::Finding>::new(any(), any(), any::<String>(), any::<String>());
    let _ = <node::Finding>::shown_by(any(), any::<String>());
    let _ = <node::Finding>::run(any(), any::<String>());
    let _ = <node::Node>::start(any(), any(), any(), any(), any::<fn(_) -> _>());
    let _ = <node::Stamped>::answered_by_all(any(), any::<std::vec::IntoIter<_>>());
    let _ = <partition::Feed>::read(any(), any(), any(), any::<fn(&[u8]) -> _>());
    let _ = <partition::Memory>::new(any::<partition::MemoryLimit>());
    let _ = <partition::ReplicaState>::any_cold(any(), any::<Vec<_>>());
    let _ = <partition::Sessions>::rebuild(any(), any(), any::<Vec<_>>(), any::<Vec<_>>());
    let _ = <storage::backend::MemoryBackend>::open(any(), any::<PathBuf>());
    let _ = <storage::backend::PackedRows>::read(any(), any::<fn(&[u8], &[u8])>());
    let _ = <storage::backend::ReopeningBackend>::open(any::<fn() -> _>());
    let _ = <storage::log::GroupLog>::append(any(), any(), any::<fn(_)>());
    let _ = <types::MapSpec>::new(any::<String>(), any(), any());
    let _ = <types::Value>::utf8(any::<String>());
    let _ = <types::Value>::bytes(any::<Bytes>());
}
