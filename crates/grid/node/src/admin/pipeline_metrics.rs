//! The metrics of pipelines, labelled by pipeline and stage.

use keystead_runtime::StageTotals;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

type Count = fn(&StageTotals) -> u64;

const COUNTS: [(&str, &str, Count); 4] = [
    ("pipeline_events_in", "Events that a stage has processed on this peer", |totals| totals.events_in),
    ("pipeline_events_out", "Records that a stage has emitted on this peer", |totals| totals.events_out),
    ("pipeline_late_events", "Events that were too late for their window on this peer", |totals| totals.late),
    ("pipeline_dead_letters", "Events that the error policy has set aside on this peer", |totals| totals.dead_letters),
];

/// (pipeline, stage, totals).
#[derive(Debug)]
pub(crate) struct PipelineMetrics(pub Vec<(String, String, StageTotals)>);

impl Collector for PipelineMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        for (name, help, count) in COUNTS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (pipeline, stage, totals) in &self.0 {
                let labels = [("pipeline", pipeline.clone()), ("stage", stage.clone())];
                ConstCounter::new(count(totals)).encode(family.encode_family(&labels)?)?;
            }
        }
        let labels = |pipeline: &str, stage: &str, name: &str| {
            [("pipeline", pipeline.to_owned()), ("stage", stage.to_owned()), ("name", name.to_owned())]
        };
        let help = "Counters of user code on this peer, by name";
        let mut family = encoder.encode_descriptor("pipeline_user_counter", help, None, MetricType::Counter)?;
        for (pipeline, stage, totals) in &self.0 {
            for (name, count) in &totals.counters {
                ConstCounter::new(*count).encode(family.encode_family(&labels(pipeline, stage, name))?)?;
            }
        }
        let help = "Gauges of user code, by name, summed over the partitions led by this peer";
        let mut family = encoder.encode_descriptor("pipeline_user_gauge", help, None, MetricType::Gauge)?;
        for (pipeline, stage, totals) in &self.0 {
            for (name, value) in &totals.gauges {
                ConstGauge::new(*value).encode(family.encode_family(&labels(pipeline, stage, name))?)?;
            }
        }
        Ok(())
    }
}
