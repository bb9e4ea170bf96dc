//! The fields, variants and standard traits of the types that 889cc2e added. A pattern is exhaustive if a dependent's
//! may be. Generated from its source; nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::is;
use bytes::Bytes;
use keystead::{Error, client, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

fn client_identity(this: &client::Identity) {
    let client::Identity { user, grants, method, token_id, has_users, .. } = this;
    is::<Option<String>>(user);
    is::<Vec<String>>(grants);
    is::<String>(method);
    is::<Option<String>>(token_id);
    is::<bool>(has_users);
}

fn client_new_token(this: &client::NewToken) {
    let client::NewToken { info, secret, .. } = this;
    is::<client::TokenInfo>(info);
    is::<String>(secret);
}

fn client_token_info(this: &client::TokenInfo) {
    let client::TokenInfo { id, user, name, created_ms, expires_ms, revoked_ms, .. } = this;
    is::<String>(id);
    is::<String>(user);
    is::<String>(name);
    is::<u64>(created_ms);
    is::<Option<u64>>(expires_ms);
    is::<Option<u64>>(revoked_ms);
}

fn client_user_info(this: &client::UserInfo) {
    let client::UserInfo { name, grants, has_password, created_ms, .. } = this;
    is::<String>(name);
    is::<Vec<String>>(grants);
    is::<bool>(has_password);
    is::<u64>(created_ms);
}

fn after_match(this: &stream::AfterMatch) {
    use stream::AfterMatch as Enum;
    match this {
        Enum::SkipToNext | Enum::SkipPastLast => {}
        Enum::SkipToFirst(a) => is::<String>(a),
        Enum::SkipToLast(a) => is::<String>(a),
        _ => {}
    }
}

fn backup_info(this: &stream::BackupInfo) {
    let stream::BackupInfo { url, created_ms, bytes, maps, tables, pipelines, .. } = this;
    is::<String>(url);
    is::<u64>(created_ms);
    is::<u64>(bytes);
    is::<Vec<String>>(maps);
    is::<Vec<String>>(tables);
    is::<Vec<String>>(pipelines);
}

fn batch_id(this: &stream::BatchId) {
    let stream::BatchId { pipeline, launch, sink, partition, number } = this;
    is::<String>(pipeline);
    is::<u64>(launch);
    is::<String>(sink);
    is::<u32>(partition);
    is::<u64>(number);
}

fn checkpoints(this: &stream::Checkpoints) {
    let stream::Checkpoints { interval, directory, keep, .. } = this;
    is::<Duration>(interval);
    is::<Option<String>>(directory);
    is::<u32>(keep);
}

fn count(this: &stream::Count) {
    let stream::Count = this;
}

fn date_order(this: &stream::DateOrder) {
    use stream::DateOrder as Enum;
    match this {
        Enum::DayFirst | Enum::MonthFirst => {}
    }
}

fn decimal_mark(this: &stream::DecimalMark) {
    use stream::DecimalMark as Enum;
    match this {
        Enum::Point | Enum::Comma => {}
    }
}

fn either<L, R>(this: &stream::Either<L, R>) {
    use stream::Either as Enum;
    match this {
        Enum::Left(a) => is::<L>(a),
        Enum::Right(a) => is::<R>(a),
    }
}

fn end_trigger(this: &stream::EndTrigger) {
    let stream::EndTrigger = this;
}

fn error_kind(this: &stream::ErrorKind) {
    use stream::ErrorKind as Enum;
    match this {
        Enum::Invalid
        | Enum::BadInput
        | Enum::Failed
        | Enum::Panicked
        | Enum::TooLarge
        | Enum::Unavailable
        | Enum::Fatal => {}
        _ => {}
    }
}

fn error_policy(this: &stream::ErrorPolicy) {
    use stream::ErrorPolicy as Enum;
    match this {
        Enum::Stop | Enum::DeadLetter => {}
        _ => {}
    }
}

fn file_format(this: &stream::FileFormat) {
    use stream::FileFormat as Enum;
    match this {
        Enum::Csv | Enum::Json | Enum::Lines => {}
        _ => {}
    }
}

fn file_options(this: &stream::FileOptions) {
    let stream::FileOptions {
        format,
        watch_ms,
        encoding,
        delimiter,
        skip_lines,
        no_header,
        decimal,
        date_order,
        date_format,
        utc_offset,
        time_unit,
        nulls,
        columns,
        skip_if_empty,
        row_number,
        ..
    } = this;
    is::<Option<stream::FileFormat>>(format);
    is::<Option<u64>>(watch_ms);
    is::<Option<String>>(encoding);
    is::<Option<char>>(delimiter);
    is::<u32>(skip_lines);
    is::<bool>(no_header);
    is::<Option<stream::DecimalMark>>(decimal);
    is::<Option<stream::DateOrder>>(date_order);
    is::<Option<String>>(date_format);
    is::<Option<String>>(utc_offset);
    is::<Option<stream::TimeUnit>>(time_unit);
    is::<Vec<String>>(nulls);
    is::<BTreeMap<String, String>>(columns);
    is::<Vec<String>>(skip_if_empty);
    is::<Option<String>>(row_number);
}

fn global(this: &stream::Global) {
    let stream::Global = this;
}

fn key_format(this: &stream::KeyFormat) {
    use stream::KeyFormat as Enum;
    match this {
        Enum::Bytes | Enum::Utf8 | Enum::U64 | Enum::I64 | Enum::Json => {}
        _ => {}
    }
}

fn lane<'a>(this: &stream::Lane<'a>) {
    let stream::Lane { index, active } = this;
    is::<usize>(index);
    is::<&'a [bool]>(active);
}

fn map_codec(this: &stream::MapCodec) {
    use stream::MapCodec as Enum;
    match this {
        Enum::Bytes | Enum::Utf8 | Enum::Json | Enum::Msgpack | Enum::I64 => {}
        _ => {}
    }
}

fn next<T>(this: &stream::Next<T>) {
    use stream::Next as Enum;
    match this {
        Enum::Pending | Enum::Commit | Enum::End => {}
        Enum::Event(a) => is::<T>(a),
        Enum::Bad { error, text } => {
            is::<stream::Error>(error);
            is::<String>(text);
        }
        _ => {}
    }
}

fn no_watermarks(this: &stream::NoWatermarks) {
    let stream::NoWatermarks = this;
}

fn open_window<V>(this: &stream::OpenWindow<V>) {
    let stream::OpenWindow { start, end, value } = this;
    is::<stream::Timestamp>(start);
    is::<stream::Timestamp>(end);
    is::<V>(value);
}

fn output(this: &stream::Output) {
    let stream::Output { partition, position, time, json, .. } = this;
    is::<u32>(partition);
    is::<u64>(position);
    is::<stream::Timestamp>(time);
    is::<Bytes>(json);
}

fn output_page(this: &stream::OutputPage) {
    let stream::OutputPage { outputs, token, is_last, .. } = this;
    is::<Vec<stream::Output>>(outputs);
    is::<Bytes>(token);
    is::<bool>(is_last);
}

fn pattern_match<K, T>(this: &stream::PatternMatch<K, T>) {
    let stream::PatternMatch { key, steps } = this;
    is::<K>(key);
    is::<Vec<(String, Vec<T>)>>(steps);
}

fn pipeline_info(this: &stream::PipelineInfo) {
    let stream::PipelineInfo {
        name,
        kind,
        arguments,
        state,
        error,
        launched_ms,
        finished_ms,
        plan,
        restored_from,
        checkpoints,
        ..
    } = this;
    is::<String>(name);
    is::<String>(kind);
    is::<serde_json::Value>(arguments);
    is::<stream::PipelineState>(state);
    is::<Option<Error>>(error);
    is::<u64>(launched_ms);
    is::<Option<u64>>(finished_ms);
    is::<String>(plan);
    is::<Option<String>>(restored_from);
    is::<Option<stream::Checkpoints>>(checkpoints);
}

fn pipeline_report(this: &stream::PipelineReport) {
    let stream::PipelineReport { info, stages, missing_partitions, .. } = this;
    is::<stream::PipelineInfo>(info);
    is::<Vec<stream::StageReport>>(stages);
    is::<Vec<u32>>(missing_partitions);
}

fn progress(this: &stream::Progress) {
    let stream::Progress { done, total } = this;
    is::<u64>(done);
    is::<u64>(total);
}

fn redis_entry(this: &stream::RedisEntry) {
    let stream::RedisEntry { id, time, fields, .. } = this;
    is::<String>(id);
    is::<stream::Timestamp>(time);
    is::<BTreeMap<String, String>>(fields);
}

fn savepoint_info(this: &stream::SavepointInfo) {
    let stream::SavepointInfo {
        url,
        problem,
        pipeline,
        kind,
        purpose,
        created_ms,
        partitions,
        bytes,
        own_bytes,
        states,
        sources,
        ..
    } = this;
    is::<String>(url);
    is::<Option<String>>(problem);
    is::<String>(pipeline);
    is::<String>(kind);
    is::<String>(purpose);
    is::<u64>(created_ms);
    is::<u32>(partitions);
    is::<u64>(bytes);
    is::<u64>(own_bytes);
    is::<BTreeMap<String, u64>>(states);
    is::<BTreeMap<String, u64>>(sources);
}

fn savepoint_progress(this: &stream::SavepointProgress) {
    let stream::SavepointProgress { activity, done, total, .. } = this;
    is::<String>(activity);
    is::<u64>(done);
    is::<u64>(total);
}

fn side_stage_spec<Out, Side>(this: &stream::SideStageSpec<Out, Side>) {
    let stream::SideStageSpec { label, states, create } = this;
    is::<String>(label);
    is::<Vec<(stream::engine::StateSpec, stream::engine::StateView)>>(states);
    is::<stream::CreateSideOperator<Out, Side>>(create);
}

fn stage_report(this: &stream::StageReport) {
    let stream::StageReport {
        uid,
        label,
        events_in,
        events_out,
        rate,
        late,
        dead_letters,
        watermark,
        watermark_lag_ms,
        state_bytes,
        backpressure,
        progress,
        states,
        counters,
        gauges,
        errors,
        ..
    } = this;
    is::<String>(uid);
    is::<String>(label);
    is::<u64>(events_in);
    is::<u64>(events_out);
    is::<f64>(rate);
    is::<u64>(late);
    is::<u64>(dead_letters);
    is::<Option<stream::Timestamp>>(watermark);
    is::<Option<u64>>(watermark_lag_ms);
    is::<u64>(state_bytes);
    is::<f64>(backpressure);
    is::<Option<stream::Progress>>(progress);
    is::<Vec<String>>(states);
    is::<BTreeMap<String, u64>>(counters);
    is::<BTreeMap<String, f64>>(gauges);
    is::<Vec<String>>(errors);
}

fn stage_spec<Out>(this: &stream::StageSpec<Out>) {
    let stream::StageSpec { label, states, create } = this;
    is::<String>(label);
    is::<Vec<(stream::engine::StateSpec, stream::engine::StateView)>>(states);
    is::<stream::CreateOperator<Out>>(create);
}

fn state_entry(this: &stream::StateEntry) {
    let stream::StateEntry { key, value, .. } = this;
    is::<Bytes>(key);
    is::<Bytes>(value);
}

fn state_page(this: &stream::StatePage) {
    let stream::StatePage { key_format, entries, next, .. } = this;
    is::<stream::KeyFormat>(key_format);
    is::<Vec<stream::StateEntry>>(entries);
    is::<Option<Bytes>>(next);
}

fn stdout(this: &stream::Stdout) {
    let stream::Stdout = this;
}

fn time_domain(this: &stream::TimeDomain) {
    use stream::TimeDomain as Enum;
    match this {
        Enum::Event | Enum::Processing => {}
    }
}

fn time_unit(this: &stream::TimeUnit) {
    use stream::TimeUnit as Enum;
    match this {
        Enum::Seconds | Enum::Millis | Enum::Micros | Enum::Nanos => {}
        _ => {}
    }
}

fn timestamp(this: &stream::Timestamp) {
    let stream::Timestamp(a) = this;
    is::<i64>(a);
}

fn trigger_action(this: &stream::TriggerAction) {
    use stream::TriggerAction as Enum;
    match this {
        Enum::Continue | Enum::Fire | Enum::Purge | Enum::FireAndPurge => {}
    }
}

fn window(this: &stream::Window) {
    let stream::Window { start, end } = this;
    is::<stream::Timestamp>(start);
    is::<stream::Timestamp>(end);
}

fn windowed<K, V>(this: &stream::Windowed<K, V>) {
    let stream::Windowed { key, start, end, value } = this;
    is::<K>(key);
    is::<stream::Timestamp>(start);
    is::<stream::Timestamp>(end);
    is::<V>(value);
}

fn engine_code(this: &stream::engine::Code) {
    use stream::engine::Code as Enum;
    match this {
        Enum::BuiltIn => {}
        Enum::Source(a) => {
            is::<Arc<dyn Fn(u32, Option<&[u8]>) -> stream::Result<Box<dyn stream::engine::Reader>> + Send + Sync>>(a)
        }
        Enum::Operator { create, views } => {
            is::<Arc<dyn Fn() -> Box<dyn stream::engine::Operator> + Send + Sync>>(create);
            is::<Vec<stream::engine::StateView>>(views);
        }
        Enum::Sink(a) => is::<Arc<dyn stream::engine::Publisher>>(a),
        _ => {}
    }
}

fn engine_edge(this: &stream::engine::Edge) {
    let stream::engine::Edge { from, to, routing } = this;
    is::<usize>(from);
    is::<usize>(to);
    is::<stream::engine::Routing>(routing);
}

fn engine_graph(this: &stream::engine::Graph) {
    let stream::engine::Graph { nodes, edges, on_error, commit_interval_ms } = this;
    is::<Vec<stream::engine::Node>>(nodes);
    is::<Vec<stream::engine::Edge>>(edges);
    is::<stream::ErrorPolicy>(on_error);
    is::<u64>(commit_interval_ms);
}

fn engine_kind(this: &stream::engine::Kind) {
    use stream::engine::Kind as Enum;
    match this {
        Enum::Insert | Enum::UpdateBefore | Enum::UpdateAfter | Enum::Delete => {}
    }
}

fn engine_map_value(this: &stream::engine::MapValue) {
    let stream::engine::MapValue { codec, data } = this;
    is::<stream::MapCodec>(codec);
    is::<Bytes>(data);
}

fn engine_memory_host(this: &stream::engine::MemoryHost) {
    let stream::engine::MemoryHost { rows, maps } = this;
    is::<BTreeMap<Bytes, Bytes>>(rows);
    is::<BTreeMap<(String, Vec<u8>), stream::engine::MapValue>>(maps);
}

fn engine_named(this: &stream::engine::Named) {
    let stream::engine::Named = this;
}

fn engine_node(this: &stream::engine::Node) {
    let stream::engine::Node { uid, label, role, states } = this;
    is::<String>(uid);
    is::<String>(label);
    is::<stream::engine::Role>(role);
    is::<Vec<stream::engine::StateSpec>>(states);
}

fn engine_port(this: &stream::engine::Port) {
    let stream::engine::Port { routing, fixed_slot, dead_letters } = this;
    is::<stream::engine::Routing>(routing);
    is::<Option<u16>>(fixed_slot);
    is::<bool>(dead_letters);
}

fn engine_read(this: &stream::engine::Read) {
    use stream::engine::Read as Enum;
    match this {
        Enum::Event | Enum::Pending | Enum::Commit | Enum::End => {}
        _ => {}
    }
}

fn engine_record<'a>(this: &stream::engine::Record<'a>) {
    let stream::engine::Record { kind, position, scope, time, watermark, payload } = this;
    is::<stream::engine::Kind>(kind);
    is::<u64>(position);
    is::<stream::engine::Scope<'a>>(scope);
    is::<stream::Timestamp>(time);
    is::<stream::Timestamp>(watermark);
    is::<&'a [u8]>(payload);
}

fn engine_role(this: &stream::engine::Role) {
    use stream::engine::Role as Enum;
    match this {
        Enum::Operator | Enum::Subscription => {}
        Enum::Source { splits, idle_after_ms } => {
            is::<u32>(splits);
            is::<Option<u64>>(idle_after_ms);
        }
        Enum::Push { idle_after_ms, ingestion_time } => {
            is::<Option<u64>>(idle_after_ms);
            is::<bool>(ingestion_time);
        }
        Enum::MapSink { map, key, codec } => {
            is::<String>(map);
            is::<stream::KeyFormat>(key);
            is::<stream::MapCodec>(codec);
        }
        Enum::Sink { linger_ms } => is::<u64>(linger_ms),
        _ => {}
    }
}

fn engine_routing(this: &stream::engine::Routing) {
    use stream::engine::Routing as Enum;
    match this {
        Enum::Keyed | Enum::Forward | Enum::Spread | Enum::Broadcast => {}
        _ => {}
    }
}

fn engine_scope<'a>(this: &stream::engine::Scope<'a>) {
    let stream::engine::Scope { slot, key } = this;
    is::<u16>(slot);
    is::<&'a [u8]>(key);
}

fn engine_section(this: &stream::engine::Section) {
    let stream::engine::Section { port, receiver, end, count, records } = this;
    is::<usize>(port);
    is::<u32>(receiver);
    is::<u64>(end);
    is::<u32>(count);
    is::<Bytes>(records);
}

fn engine_seen(this: &stream::engine::Seen) {
    let stream::engine::Seen { port, marks } = this;
    is::<usize>(port);
    is::<Vec<u64>>(marks);
}

fn engine_state_id(this: &stream::engine::StateId) {
    let stream::engine::StateId(a) = this;
    is::<u32>(a);
}

fn engine_state_spec(this: &stream::engine::StateSpec) {
    let stream::engine::StateSpec { name, kind, key } = this;
    is::<String>(name);
    is::<String>(kind);
    is::<Option<stream::KeyFormat>>(key);
}

fn engine_step_io<'a>(this: &stream::engine::StepIo<'a>) {
    let stream::engine::StepIo { host, out, now, writes, late } = this;
    is::<&'a dyn stream::engine::Host>(host);
    is::<&'a mut stream::engine::Output>(out);
    is::<stream::Timestamp>(now);
    is::<stream::engine::rows::Writes>(writes);
    is::<u64>(late);
}

fn engine_timer(this: &stream::engine::Timer) {
    let stream::engine::Timer { domain, time, .. } = this;
    is::<stream::TimeDomain>(domain);
    is::<stream::Timestamp>(time);
}

fn engine_join_buffer(this: &stream::engine::join::Buffer) {
    let stream::engine::join::Buffer { rows } = this;
    is::<stream::engine::OrderedState>(rows);
}

fn engine_join_entry<'a>(this: &stream::engine::join::Entry<'a>) {
    let stream::engine::join::Entry { count, matches, written, row } = this;
    is::<u64>(count);
    is::<u64>(matches);
    is::<stream::Timestamp>(written);
    is::<&'a [u8]>(row);
}

fn engine_join_interval_spec(this: &stream::engine::join::IntervalSpec) {
    let stream::engine::join::IntervalSpec { join_type, lower, upper, keeps_left_time } = this;
    is::<stream::engine::join::JoinType>(join_type);
    is::<i64>(lower);
    is::<i64>(upper);
    is::<bool>(keeps_left_time);
}

fn engine_join_join_type(this: &stream::engine::join::JoinType) {
    use stream::engine::join::JoinType as Enum;
    match this {
        Enum::Inner | Enum::Left | Enum::Right | Enum::Full | Enum::Semi | Enum::Anti => {}
    }
}

fn engine_join_side(this: &stream::engine::join::Side) {
    use stream::engine::join::Side as Enum;
    match this {
        Enum::Left | Enum::Right => {}
    }
}

fn engine_pattern_skip(this: &stream::engine::pattern::Skip) {
    use stream::engine::pattern::Skip as Enum;
    match this {
        Enum::ToNext | Enum::PastLast => {}
        Enum::ToFirst(a) => is::<usize>(a),
        Enum::ToLast(a) => is::<usize>(a),
    }
}

fn engine_pattern_step(this: &stream::engine::pattern::Step) {
    let stream::engine::pattern::Step { min, max, greedy, strict, consecutive, negated, sees_history } = this;
    is::<u32>(min);
    is::<Option<u32>>(max);
    is::<bool>(greedy);
    is::<bool>(strict);
    is::<bool>(consecutive);
    is::<bool>(negated);
    is::<bool>(sees_history);
}

fn engine_rows_table(this: &stream::engine::rows::Table) {
    use stream::engine::rows::Table as Enum;
    match this {
        Enum::State | Enum::Timer | Enum::Outbox | Enum::Progress => {}
        _ => {}
    }
}

fn engine_savepoint_channel(this: &stream::engine::savepoint::Channel) {
    let stream::engine::savepoint::Channel { edge, sender, receiver, end } = this;
    is::<usize>(edge);
    is::<u32>(sender);
    is::<u32>(receiver);
    is::<u64>(end);
}

fn engine_savepoint_content(this: &stream::engine::savepoint::Content) {
    use stream::engine::savepoint::Content as Enum;
    match this {
        Enum::Keyed | Enum::Delta | Enum::Operator | Enum::Inherited | Enum::Outbox => {}
    }
}

fn engine_savepoint_data_file(this: &stream::engine::savepoint::DataFile) {
    let stream::engine::savepoint::DataFile { folder, name, content, slots, bytes, checksum } = this;
    is::<Option<String>>(folder);
    is::<String>(name);
    is::<stream::engine::savepoint::Content>(content);
    is::<(u16, u16)>(slots);
    is::<u64>(bytes);
    is::<u64>(checksum);
}

fn engine_savepoint_item(this: &stream::engine::savepoint::Item) {
    use stream::engine::savepoint::Item as Enum;
    match this {
        Enum::Timers | Enum::Producers => {}
        Enum::State(a) => is::<usize>(a),
    }
}

fn engine_savepoint_metadata(this: &stream::engine::savepoint::Metadata) {
    let stream::engine::savepoint::Metadata {
        pipeline,
        kind,
        arguments,
        graph,
        versions,
        launch,
        epoch,
        created_ms,
        purpose,
        parts,
    } = this;
    is::<String>(pipeline);
    is::<String>(kind);
    is::<String>(arguments);
    is::<stream::engine::Graph>(graph);
    is::<BTreeMap<String, u32>>(versions);
    is::<u64>(launch);
    is::<u64>(epoch);
    is::<u64>(created_ms);
    is::<stream::engine::savepoint::Purpose>(purpose);
    is::<Vec<stream::engine::savepoint::Part>>(parts);
}

fn engine_savepoint_node_rows(this: &stream::engine::savepoint::NodeRows) {
    let stream::engine::savepoint::NodeRows { timers, progress, senders } = this;
    is::<u32>(timers);
    is::<u32>(progress);
    is::<Vec<u32>>(senders);
}

fn engine_savepoint_part(this: &stream::engine::savepoint::Part) {
    let stream::engine::savepoint::Part { files, positions, channels, sizes } = this;
    is::<Vec<stream::engine::savepoint::DataFile>>(files);
    is::<Vec<stream::engine::savepoint::Position>>(positions);
    is::<Vec<stream::engine::savepoint::Channel>>(channels);
    is::<Vec<stream::engine::savepoint::Size>>(sizes);
}

fn engine_savepoint_part_writer(this: &stream::engine::savepoint::PartWriter) {
    let stream::engine::savepoint::PartWriter { part, .. } = this;
    is::<stream::engine::savepoint::Part>(part);
}

fn engine_savepoint_pending(this: &stream::engine::savepoint::Pending) {
    let stream::engine::savepoint::Pending { edge, origin, end, count, records } = this;
    is::<usize>(edge);
    is::<Option<(u32, Option<u64>)>>(origin);
    is::<u64>(end);
    is::<u32>(count);
    is::<Bytes>(records);
}

fn engine_savepoint_position(this: &stream::engine::savepoint::Position) {
    let stream::engine::savepoint::Position {
        node,
        sender,
        watermark,
        ended,
        position,
        counts,
        metrics,
        marks,
        checkpoint,
        progress,
        seen,
        batches,
        sealed,
    } = this;
    is::<usize>(node);
    is::<u32>(sender);
    is::<stream::Timestamp>(watermark);
    is::<bool>(ended);
    is::<u64>(position);
    is::<[u64; 4]>(counts);
    is::<stream::Metrics>(metrics);
    is::<Vec<Vec<u64>>>(marks);
    is::<Option<Bytes>>(checkpoint);
    is::<Option<stream::Progress>>(progress);
    is::<Vec<stream::engine::Seen>>(seen);
    is::<u64>(batches);
    is::<Option<u64>>(sealed);
}

fn engine_savepoint_purpose(this: &stream::engine::savepoint::Purpose) {
    use stream::engine::savepoint::Purpose as Enum;
    match this {
        Enum::Savepoint | Enum::Stop | Enum::Checkpoint => {}
    }
}

fn engine_savepoint_remainder(this: &stream::engine::savepoint::Remainder) {
    let stream::engine::savepoint::Remainder { pending, positions } = this;
    is::<Vec<stream::engine::savepoint::Pending>>(pending);
    is::<Vec<stream::engine::savepoint::Position>>(positions);
}

fn engine_savepoint_size(this: &stream::engine::savepoint::Size) {
    let stream::engine::savepoint::Size { node, item, bytes } = this;
    is::<usize>(node);
    is::<stream::engine::savepoint::Item>(item);
    is::<u64>(bytes);
}

fn engine_savepoint_step(this: &stream::engine::savepoint::Step) {
    let stream::engine::savepoint::Step { files, .. } = this;
    is::<Vec<stream::engine::savepoint::DataFile>>(files);
}

fn store_object(this: &stream::store::Object) {
    let stream::store::Object { name, bytes, modified_ms, .. } = this;
    is::<String>(name);
    is::<u64>(bytes);
    is::<i64>(modified_ms);
}

fn store_system_stores(this: &stream::store::SystemStores) {
    let stream::store::SystemStores = this;
}

fn testing_capture(this: &stream::testing::Capture) {
    let stream::testing::Capture = this;
}

fn testing_dead_letter(this: &stream::testing::DeadLetter) {
    let stream::testing::DeadLetter { error, location, input, .. } = this;
    is::<String>(error);
    is::<String>(location);
    is::<String>(input);
}

fn pipeline_state(this: stream::PipelineState) -> &'static str {
    use stream::PipelineState as Enum;
    let _ = [Enum::Running, Enum::Paused, Enum::Failed, Enum::Finished];
    this.name()
}

#[rustfmt::skip]
fn implemented() {
    implements!(client::Backups => Clone Debug Send Sync);
    implements!(client::ConnectOptions => Clone Debug Default Send Sync);
    implements!(client::Identity => Clone Debug Eq PartialEq Send Serialize Sync);
    implements!(client::NewToken => Clone Debug Send Sync);
    implements!(client::Pipelines => Clone Send Sync);
    implements!(client::Pusher => Debug Send Sync);
    implements!(client::RunningPipeline => Clone Debug Send Sync);
    implements!(client::StateQuery => Clone Debug Send Sync);
    implements!(client::SubscriptionToken => Clone Debug Default Display Eq FromStr PartialEq Send Sync);
    implements!(client::TokenInfo => Clone Debug Eq PartialEq Send Serialize Sync);
    implements!(client::UserInfo => Clone Debug Eq PartialEq Send Serialize Sync);
    implements!(client::Users => Clone Send Sync);
    implements!(stream::AfterMatch => Clone Debug Default Eq PartialEq Send Sync);
    implements!(stream::Allowlist => Clone Debug Default Send Sync);
    implements!(stream::BackupInfo => Clone Debug Default Eq PartialEq Send Serialize Sync);
    implements!(stream::BatchId => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::BinaryFiles => Send Sync);
    implements!(stream::BroadcastStates => Send);
    implements!(stream::Checkpoints => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::Count => Clone Copy Debug Send Sync);
    implements!(stream::CountTrigger => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::CountWindows => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::DateOrder => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::Decimal =>
        Clone Copy Debug Default DeserializeOwned Display Eq FromStr Hash Ord PartialEq PartialOrd Send Serialize Sync);
    implements!(stream::DecimalMark => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::Disorder => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::DistinctValues => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::EndTrigger => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::Error => Clone Debug Display Eq PartialEq Send Sync);
    implements!(stream::ErrorKind => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::ErrorPolicy => Clone Copy Debug Default DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::FileFormat => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::FileOptions => Clone Debug Default DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::Global => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::Interval => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::IntervalTrigger => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::KeyFormat => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::KeyedStates => Send);
    implements!(stream::LaneWatermarks => Clone Debug Default Send Sync);
    implements!(stream::MapCodec => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::Metrics => Clone Debug Default DeserializeOwned PartialEq Send Serialize Sync);
    implements!(stream::NoWatermarks => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::OperatorStates => Send);
    implements!(stream::Output => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::OutputPage => Clone Debug Default Eq PartialEq Send Sync);
    implements!(stream::ParseDecimalError => Clone Copy Debug Display Eq Error PartialEq Send Sync);
    implements!(stream::Pipeline => Clone Default);
    implements!(stream::PipelineInfo => Clone Debug Default PartialEq Send Sync);
    implements!(stream::PipelineReport => Clone Debug Default PartialEq Send Sync);
    implements!(stream::Progress => Clone Copy Debug Default DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::RedisEntry => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::RedisStream => Clone Send Sync);
    implements!(stream::Restore => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::SavepointInfo => Clone Debug Default Eq PartialEq Send Serialize Sync);
    implements!(stream::SavepointProgress => Clone Debug Default Eq PartialEq Send Sync);
    implements!(stream::Sessions => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::Sliding => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::StageReport => Clone Debug Default DeserializeOwned PartialEq Send Serialize Sync);
    implements!(stream::StateEntry => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::StatePage => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::Stdout => Clone Copy Debug Default Send Sync);
    implements!(stream::Subscription => Clone Copy Debug Default Send Sync);
    implements!(stream::TextFiles => Send);
    implements!(stream::TimeDomain => Clone Copy Debug Eq Ord PartialEq PartialOrd Send Sync);
    implements!(stream::TimeUnit => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::Timestamp =>
        Clone Copy Debug Default DeserializeOwned Eq Hash Ord PartialEq PartialOrd Send Serialize Sync);
    implements!(stream::ToFiles => Debug Send Sync);
    implements!(stream::ToMap => Clone Debug Send Sync);
    implements!(stream::ToMapDeleting => Clone Debug Send Sync);
    implements!(stream::TriggerAction => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::Tumbling => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::Window =>
        Clone Copy Debug DeserializeOwned Eq Hash Ord PartialEq PartialOrd Send Serialize Sync);
    implements!(stream::engine::Budget => Default Send Sync);
    implements!(stream::engine::Code => Clone Send Sync);
    implements!(stream::engine::Cursor => Clone Copy Debug Default Eq PartialEq Send Sync);
    implements!(stream::engine::Dataflow => Clone Send Sync);
    implements!(stream::engine::Edge => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Graph => Clone Debug Default DeserializeOwned Display Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Kind => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::MapValue => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::engine::MemoryHost => Clone Debug Default Send Sync);
    implements!(stream::engine::Named => Send Sync);
    implements!(stream::engine::Node => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::OrderedScan => Send Sync);
    implements!(stream::engine::OrderedState => Send Sync);
    implements!(stream::engine::Output => Send Sync);
    implements!(stream::engine::Port => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::Read => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::Role => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Routing => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Section => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::engine::Seen => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Stage => Send);
    implements!(stream::engine::StateId => Clone Copy Debug Eq Ord PartialEq PartialOrd Send Sync);
    implements!(stream::engine::StateSpec => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::Timer => Clone Debug Eq Ord PartialEq PartialOrd Send Sync);
    implements!(stream::engine::join::Buffer => Send Sync);
    implements!(stream::engine::join::IntervalJoin => Send Sync);
    implements!(stream::engine::join::IntervalSpec => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::join::JoinType => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::join::Side => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::pattern::Automaton => Clone Debug Send Sync);
    implements!(stream::engine::pattern::Skip => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::pattern::Step => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::rows::Table => Clone Copy Debug Eq PartialEq Send Sync);
    implements!(stream::engine::rows::Writes => Clone Debug Default Send Sync);
    implements!(stream::engine::savepoint::Changes => Debug Send Sync);
    implements!(stream::engine::savepoint::Channel =>
        Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::Content =>
        Clone Copy Debug DeserializeOwned Eq Ord PartialEq PartialOrd Send Serialize Sync);
    implements!(stream::engine::savepoint::DataFile => Clone Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::Images => Debug Default Send Sync);
    implements!(stream::engine::savepoint::Item =>
        Clone Copy Debug DeserializeOwned Eq Ord PartialEq PartialOrd Send Serialize Sync);
    implements!(stream::engine::savepoint::Metadata =>
        Clone Debug Default DeserializeOwned PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::NodeRows => Clone Debug Send Sync);
    implements!(stream::engine::savepoint::Part => Clone Debug Default DeserializeOwned PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::PartWriter => Send Sync);
    implements!(stream::engine::savepoint::Pending => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::engine::savepoint::Plan => Send Sync);
    implements!(stream::engine::savepoint::Position => Clone Debug DeserializeOwned PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::Purpose =>
        Clone Copy Debug Default DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::Remainder => Debug Default Send Sync);
    implements!(stream::engine::savepoint::Restorer => Send Sync);
    implements!(stream::engine::savepoint::Size => Clone Copy Debug DeserializeOwned Eq PartialEq Send Serialize Sync);
    implements!(stream::engine::savepoint::Step => Clone Debug Send Sync);
    implements!(stream::postgres::Postgres => Clone Debug Display Send Sync);
    implements!(stream::postgres::PostgresChanges => Clone Debug Default Send Sync);
    implements!(stream::postgres::PostgresScan => Send Sync);
    implements!(stream::postgres::PostgresTable => Clone Debug Display Send Sync);
    implements!(stream::store::MemoryStores => Clone Default Send Sync);
    implements!(stream::store::Object => Clone Debug Eq PartialEq Send Sync);
    implements!(stream::store::Store => Clone Debug Send Sync);
    implements!(stream::store::SystemStores => Clone Copy Debug Default Send Sync);
    implements!(stream::testing::Capture => Clone Copy Debug Default Send Sync);
    implements!(stream::testing::DeadLetter => Clone Debug DeserializeOwned Eq PartialEq Send Sync);
    implements!(stream::testing::Harness => Send);
    implements!(stream::testing::Setup => Clone Copy Debug Default Eq PartialEq Send Sync);
    implements!(stream::PipelineState => Clone Copy Debug Default DeserializeOwned Eq PartialEq Send Serialize Sync);
}
