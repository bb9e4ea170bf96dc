//! Checks payments against rules that change while the pipeline runs. Rules are broadcast to every partition.
//!
//! `cargo run --example dynamic_rules`

use keystead::Grid;
use keystead::stream::*;

const PARTITIONS: u32 = 4;

/// A card and an amount in cents.
type Payment = (String, i64);
/// A rule's name and its limit for a card's total. No limit deletes the rule.
type Rule = (String, Option<i64>);

struct Check {
    rules: BroadcastState<String, i64>,
    spent: ValueState<i64>,
    applied: SideOutput<String>,
}

impl KeyedBroadcastProcess<String, Payment, Rule> for Check {
    type Out = String;

    fn on_event(&mut self, (card, cents): Payment, cx: &mut Keyed<String, String>) -> Result<()> {
        let spent = self.spent.get(cx)?.map_or(cents, |spent| spent + cents);
        self.spent.set(cx, spent);
        let rules = self.rules.read(cx)?;
        let broken: Vec<&String> = rules.iter().filter(|(_, limit)| spent > **limit).map(|(name, _)| name).collect();
        cx.emit(format!("{card} has spent {spent} and breaks {broken:?}"));
        Ok(())
    }

    fn on_broadcast(&mut self, (name, limit): Rule, cx: &mut Broadcasting<String>) -> Result<()> {
        match limit {
            Some(limit) => self.rules.insert(cx, name.clone(), limit),
            None => self.rules.remove(cx, &name),
        }
        self.applied.emit(cx, name);
        Ok(())
    }
}

fn checks(p: &Pipeline, (): ()) {
    let rules = p.push::<Rule>("rules").broadcast();
    let payments = p.push::<Payment>("payments").key_by(|(card, _)| card.clone());
    let verdicts = payments.connect(&rules).process("check", |state| Check {
        rules: state.broadcast("rules"),
        spent: state.value("spent"),
        applied: state.side_output("applied"),
    });
    verdicts.sink("verdicts", Subscription::new());
    verdicts.side_output::<String>("applied").sink("applied", Subscription::new());
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = Grid::builder().listen("127.0.0.1:0").memory().partitions(PARTITIONS);
    let grid = builder.pipeline("checks", checks).start().await?;
    grid.wait_ready(MINUTE).await?;
    let running = grid.launch("checks", &()).await?;
    let (mut rules, mut applied) = (running.pusher("rules", "example"), running.subscribe::<String>("applied"));
    let (mut payments, mut verdicts) = (running.pusher("payments", "example"), running.subscribe::<String>("verdicts"));

    for rule in [("review", Some(500)), ("block", Some(1000)), ("review", None)] {
        rules.send(&rule).await?;
        rules.flush().await?;
        // The two inputs have no order between them, so wait until every partition has the rule.
        for _ in 0..PARTITIONS {
            applied.next().await?;
        }
        println!("rule {rule:?}");
        for payment in [("anna", 600), ("ben", 200)] {
            payments.send(&payment).await?;
            payments.flush().await?;
            println!("  {}", verdicts.next().await?.unwrap_or_default());
        }
    }
    grid.shutdown().await;
    Ok(())
}
