//! Converts the OpenMetrics text of `/metrics` to OTLP, so that both always have the same metrics.

use super::attribute;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum, metric::Data,
    number_data_point::Value,
};

const CUMULATIVE: i32 = AggregationTemporality::Cumulative as i32;

/// Times in nanoseconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct Period {
    /// When the counters were zero.
    pub(super) start: u64,
    pub(super) end: u64,
}

/// The metrics that have samples. A counter loses the suffix `_total`, which Prometheus exporters add again.
pub(super) fn convert(text: &str, period: Period) -> Vec<Metric> {
    let mut metrics: Vec<Metric> = Vec::new();
    for line in text.lines() {
        if let Some(comment) = line.strip_prefix("# ") {
            describe(&mut metrics, comment);
        } else if let (Some(metric), Some(sample)) = (metrics.last_mut(), Sample::parse(line)) {
            add(metric, &sample, period);
        }
    }
    metrics.retain(|metric| match &metric.data {
        Some(Data::Gauge(Gauge { data_points }) | Data::Sum(Sum { data_points, .. })) => !data_points.is_empty(),
        Some(Data::Histogram(histogram)) => !histogram.data_points.is_empty(),
        _ => false,
    });
    metrics
}

fn describe(metrics: &mut Vec<Metric>, comment: &str) -> Option<()> {
    let mut words = comment.splitn(3, ' ');
    let (keyword, name, rest) = (words.next()?, words.next()?, words.next()?);
    if metrics.last().is_none_or(|last| last.name != name) {
        metrics.push(Metric { name: name.to_owned(), ..Metric::default() });
    }
    let metric = metrics.last_mut()?;
    match (keyword, rest) {
        ("HELP", _) => metric.description = rest.to_owned(),
        ("TYPE", "counter") => {
            let sum = Sum { data_points: Vec::new(), aggregation_temporality: CUMULATIVE, is_monotonic: true };
            metric.data = Some(Data::Sum(sum));
        }
        ("TYPE", "histogram") => {
            let histogram = Histogram { data_points: Vec::new(), aggregation_temporality: CUMULATIVE };
            metric.data = Some(Data::Histogram(histogram));
        }
        ("TYPE", _) => metric.data = Some(Data::Gauge(Gauge::default())),
        _ => {}
    }
    Some(())
}

fn add(metric: &mut Metric, sample: &Sample<'_>, period: Period) -> Option<()> {
    let number = |start: u64| {
        let value = sample.value.parse().map(Value::AsInt).or_else(|_| sample.value.parse().map(Value::AsDouble));
        Some(NumberDataPoint {
            attributes: sample.attributes(None),
            start_time_unix_nano: start,
            time_unix_nano: period.end,
            value: Some(value.ok()?),
            ..NumberDataPoint::default()
        })
    };
    match (metric.data.as_mut()?, sample.name.strip_prefix(&*metric.name)?) {
        (Data::Gauge(gauge), "") => gauge.data_points.push(number(0)?),
        (Data::Sum(sum), "_total") => sum.data_points.push(number(period.start)?),
        (Data::Histogram(histogram), suffix) => add_to_histogram(&mut histogram.data_points, suffix, sample, period)?,
        _ => {}
    }
    Some(())
}

fn add_to_histogram(points: &mut Vec<HistogramDataPoint>, suffix: &str, sample: &Sample<'_>, at: Period) -> Option<()> {
    let attributes = sample.attributes(Some("le"));
    // The samples of one series are adjacent.
    if points.last().is_none_or(|last| last.attributes != attributes) {
        let (start_time_unix_nano, time_unix_nano) = (at.start, at.end);
        points.push(HistogramDataPoint { attributes, start_time_unix_nano, time_unix_nano, ..Default::default() });
    }
    let point = points.last_mut()?;
    match suffix {
        "_sum" => point.sum = sample.value.parse().ok(),
        "_bucket" => {
            let bound: f64 = sample.labels.iter().find(|(name, _)| *name == "le")?.1.parse().ok()?;
            // Prometheus counts everything up to a bound, and OTLP only what lies above the previous one.
            let count = sample.value.parse::<u64>().ok()?.saturating_sub(point.count);
            point.bucket_counts.push(count);
            point.count += count;
            point.explicit_bounds.extend(bound.is_finite().then_some(bound));
        }
        _ => {}
    }
    Some(())
}

/// A line `name{label="value",...} number`.
struct Sample<'a> {
    name: &'a str,
    labels: Vec<(&'a str, String)>,
    value: &'a str,
}

impl<'a> Sample<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (name, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = Vec::new();
        while let Some(label) = rest.strip_prefix(['{', ',']).filter(|label| !label.starts_with('}')) {
            let (name, quoted) = label.split_once("=\"")?;
            let value;
            (value, rest) = unquote(quoted)?;
            labels.push((name, value));
        }
        let value = rest.trim_start_matches(['{', ',', '}']).split_whitespace().next()?;
        Some(Sample { name, labels, value })
    }

    fn attributes(&self, except: Option<&str>) -> Vec<KeyValue> {
        let kept = self.labels.iter().filter(|(name, _)| Some(*name) != except);
        kept.map(|(name, value)| attribute(name, value)).collect()
    }
}

/// The text up to the closing quote, and what follows that.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => value.push(chars.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"# HELP k_ready 1 when ready.
# TYPE k_ready gauge
k_ready 1
# HELP k_unused No samples.
# TYPE k_unused counter
# HELP k_events Events.
# TYPE k_events counter
k_events_total{stage="a",name="x\"} 5,\\\né"} 7
k_events_total{} 18446744073709551615
k_events_total{stage="unclosed 1
# TYPE k_seconds histogram
k_seconds_sum{op="get"} 1.5
k_seconds_count{op="get"} 6
k_seconds_bucket{le="0.1",op="get"} 2
k_seconds_bucket{le="1.0",op="get"} 5
k_seconds_bucket{le="+Inf",op="get"} 6
k_seconds_bucket{le="+Inf",op="put"} 3
# EOF
"#;

    #[test]
    fn gauges_counters_and_histograms_keep_their_values_and_labels() {
        let metrics = convert(TEXT, Period { start: 1, end: 2 });
        let names: Vec<&str> = metrics.iter().map(|metric| &*metric.name).collect();
        assert_eq!((names, &*metrics[0].description), (vec!["k_ready", "k_events", "k_seconds"], "1 when ready."));
        let data: Vec<_> = metrics.into_iter().filter_map(|metric| metric.data).collect();
        let [Data::Gauge(ready), Data::Sum(events), Data::Histogram(seconds)] = &data[..] else { panic!("{data:?}") };
        assert_eq!(ready.data_points[0].value, Some(Value::AsInt(1)));

        let [labelled, huge] = &events.data_points[..] else { panic!("{events:?}") };
        assert_eq!(labelled.attributes, [attribute("stage", "a"), attribute("name", "x\"} 5,\\\né")]);
        assert_eq!((labelled.value, labelled.start_time_unix_nano), (Some(Value::AsInt(7)), 1));
        assert_eq!(huge.value, Some(Value::AsDouble(u64::MAX as f64)));

        let [get, put] = &seconds.data_points[..] else { panic!("{seconds:?}") };
        assert_eq!((&get.explicit_bounds[..], &get.bucket_counts[..]), (&[0.1, 1.0][..], &[2, 3, 1][..]));
        assert_eq!((get.count, get.sum, put.count), (6, Some(1.5), 3));
        assert_eq!(put.attributes, [attribute("op", "put")]);
    }

    #[test]
    fn text_that_is_cut_anywhere_yields_its_complete_metrics() {
        let first_sample_end = TEXT.find("k_ready 1\n").expect("present") + "k_ready 1".len();
        for (end, _) in TEXT.char_indices() {
            assert_eq!(convert(&TEXT[..end], Period { start: 1, end: 2 }).is_empty(), end < first_sample_end);
        }
    }
}
