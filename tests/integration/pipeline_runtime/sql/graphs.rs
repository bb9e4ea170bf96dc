//! The graph algorithms as table functions.

use super::recursion::shown;
use super::{numbers, one_peer, pipelines, refusal, run};
use crate::common::until;

const ROADS: &str = "
    CREATE TABLE roads (km DECIMAL(5, 1), here TEXT, there TEXT);
    INSERT INTO roads VALUES (1.5, 'a', 'b'), (1, 'b', 'c'), (9, 'a', 'c'), (2, 'x', 'y'), (3, 'x', NULL)";

#[tokio::test(flavor = "multi_thread")]
async fn each_algorithm_is_a_table() {
    let (_grid, client) = one_peer(|builder| builder).await;
    run(&client, ROADS).await;
    let ends = "TABLE roads, DESCRIPTOR(here, there), blocks => 2";
    for (query, expected) in [
        (format!("* FROM TABLE(CONNECTED_COMPONENTS({ends})) ORDER BY 1"), "a a, b a, c a, x x, y x"),
        (format!("label FROM label_propagation({ends}, iterations => 1) l ORDER BY l.vertex"), "b, a, a, y, x"),
        (
            format!("ROUND(score, 3) FROM PAGERANK({ends}, undirected => TRUE, damping => 0.5) WHERE vertex = 'x'"),
            "0.2",
        ),
        (format!("SUM(triangles) / 3 FROM TRIANGLE_COUNT({ends})"), "1"),
        (format!("* FROM TRIANGLES({ends})"), "a b c"),
        (format!("COUNT(*) FROM CLUSTERING_COEFFICIENT({ends}) WHERE coefficient = 1"), "3"),
        (
            format!("km FROM roads r JOIN DEGREES({ends}) d ON d.vertex = r.there WHERE in_degree = 2 ORDER BY 1"),
            "1.0, 9.0",
        ),
        (
            "* FROM SHORTEST_PATHS(TABLE roads, DESCRIPTOR(here, there, km), start => 'a') ORDER BY 1".to_owned(),
            "a 0.0 null, b 1.5 a, c 2.5 b",
        ),
        ("vertex + 1 FROM DEGREES((SELECT 9, -10)) ORDER BY 1".to_owned(), "-9, 10"),
        (
            "(SELECT MAX(vertex) FROM DEGREES((SELECT 1, 2))), (SELECT MAX(vertex) FROM DEGREES((SELECT 5, 6)))"
                .to_owned(),
            "2 6",
        ),
        ("COUNT(*) FROM DEGREES((SELECT here, there FROM roads WHERE km > 99))".to_owned(), "0"),
    ] {
        assert_eq!(shown(&client, &format!("SELECT {query}")).await, expected, "{query}");
    }
    until("the pipelines are gone", async || pipelines(&client).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edges_come_from_any_bounded_query_and_results_fill_tables() {
    let (_grid, client) = one_peer(|builder| builder).await;
    let pairs = "CREATE VIEW pairs AS SELECT id, MOD(id, 3) AS rest FROM numbers;";
    run(&client, &(numbers(30_000) + pairs + "CREATE TABLE parts AS SELECT * FROM CONNECTED_COMPONENTS(TABLE pairs)"))
        .await;
    assert_eq!(
        shown(&client, "SELECT component, COUNT(*) FROM parts GROUP BY 1 ORDER BY 1").await,
        "0 10001, 1 10000, 2 10000"
    );
    let query =
        "WITH e AS (SELECT 1 AS a, 2 AS b) SELECT distance FROM SHORTEST_PATHS(TABLE e, start => $1) ORDER BY 1";
    let result = client.sql_session().execute(query, &[1.into()]).await.unwrap();
    assert_eq!(result.collect::<(f64,)>().await.unwrap(), [(0.0,), (1.0,)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_call_says_what_is_wrong() {
    let (_grid, client) = one_peer(|builder| builder).await;
    run(&client, ROADS).await;
    for (call, cause) in [
        ("PAGERANK(TABLE roads)", "gets 3 columns"),
        ("PAGERANK(TABLE roads, DESCRIPTOR(km, here))", "an integer or a STRING in the column `km`"),
        ("PAGERANK(TABLE roads, DESCRIPTOR(here, where_to))", "where_to"),
        ("PAGERANK((SELECT 1, 2), dampng => 0.5)", "`dampng`"),
        ("PAGERANK((SELECT 1, 2), damping => 1.5)", "damping"),
        ("PAGERANK((SELECT 1, 2), iterations => -1)", "-1 is not a value"),
        ("PAGERANK((SELECT 1, 2), start => 1)", "pagerank takes no start"),
        ("SHORTEST_PATHS((SELECT 1, 2, -1), start => 1)", "has the weight -1"),
        ("SHORTEST_PATHS((SELECT 1, 2), start => 3)", "the start 3 is no vertex"),
        ("PAGERANK(roads)", "needs its edges as the first argument"),
        ("CONNECTED_COMPONENTS((SELECT 1, 2 UNION SELECT 2, 3), max_iterations => 1)", "not converged"),
    ] {
        let error = refusal(&client, &format!("SELECT * FROM {call}")).await;
        assert!(error.contains(cause) && !error.contains("pipeline resume"), "{call}: {error}");
    }
}
