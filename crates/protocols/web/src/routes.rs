//! The operations of the REST API. The server dispatches on this table alone, and a test compares them with
//! `openapi.json`, so no route can be undocumented.

use crate::input::unescaped;

/// What the paths of all operations begin with.
pub const PREFIX: &str = "/api/v1";

/// An operation's method and path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// What it does.
    pub operation: Operation,
    /// Its method.
    pub method: &'static str,
    /// Its path after [`PREFIX`]. At most one segment is a name in braces.
    pub path: &'static str,
    /// The query parameters that it takes.
    pub query: &'static [&'static str],
}

macro_rules! routes {
    ($($operation:ident = $method:ident $path:literal $query:expr;)*) => {
        /// An operation, named as its `operationId`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Operation {
            $(#[doc = concat!("`", stringify!($method), " ", $path, "`")] $operation),*
        }

        /// The route of every [`Operation`].
        pub const ROUTES: &[Route] = &[
            $(Route { operation: Operation::$operation, method: stringify!($method), path: $path, query: &$query }),*
        ];
    };
}

routes! {
    GetDescription = GET "/openapi.json" [];
    GetSession = GET "/session" [];
    LogIn = POST "/session" [];
    LogOut = DELETE "/session" [];
    ListMembers = GET "/members" [];
    RemoveMember = DELETE "/members/{member}" [];
    DrainMember = POST "/members/{member}/drain" [];
    ListPartitions = GET "/partitions" [];
    GetRebalance = GET "/rebalance" [];
    PauseRebalance = POST "/rebalance/pause" [];
    ResumeRebalance = POST "/rebalance/resume" [];
    GetDoctor = GET "/doctor" [];
    GetStats = GET "/stats" [];
    ListMaps = GET "/maps" [];
    GetMap = GET "/maps/{map}" [];
    CreateMap = PUT "/maps/{map}" [];
    DropMap = DELETE "/maps/{map}" [];
    ScanEntries = GET "/maps/{map}/entries" ["prefix", "limit", "page", "as_text"];
    GetEntry = GET "/maps/{map}/entry" ["key", "key_base64", "as_text"];
    PutEntry = PUT "/maps/{map}/entry" ["key", "key_base64"];
    DeleteEntry = DELETE "/maps/{map}/entry" ["key", "key_base64", "if_revision"];
    IncrementEntry = POST "/maps/{map}/entry/increment" ["key", "key_base64"];
    ListTasks = GET "/tasks" [];
    RunTask = POST "/tasks/{task}" [];
    ScatterTask = POST "/tasks/{task}/scatter" [];
    StartJob = POST "/tasks/{task}/jobs" [];
    ListJobs = GET "/jobs" [];
    GetJob = GET "/jobs/{job}" [];
    CancelJob = DELETE "/jobs/{job}" [];
    ListPipelines = GET "/pipelines" [];
    GetPipeline = GET "/pipelines/{pipeline}" [];
    LaunchPipeline = PUT "/pipelines/{pipeline}" [];
    CancelPipeline = DELETE "/pipelines/{pipeline}" [];
    PausePipeline = POST "/pipelines/{pipeline}/pause" [];
    ResumePipeline = POST "/pipelines/{pipeline}/resume" [];
    PushEvents = POST "/pipelines/{pipeline}/events" [];
    ScanState = GET "/pipelines/{pipeline}/state" ["state", "limit", "page", "as_text"];
    GetState = GET "/pipelines/{pipeline}/state/entry" ["state", "key", "key_base64", "as_text"];
    CreateSavepoint = POST "/pipelines/{pipeline}/savepoints" [];
    ListSavepoints = GET "/savepoints" ["directory"];
    GetSavepoint = GET "/savepoint" ["url", "verify"];
    DisposeSavepoint = DELETE "/savepoint" ["url"];
    RestoreSavepoint = POST "/savepoint/restore" [];
    RunSql = POST "/sql" [];
    PushRows = POST "/tables/{table}/rows" ["producer", "first", "ignore_unknown"];
    GetChanges = GET "/tables/{table}/changes" ["token", "snapshot"];
    CommitTransaction = POST "/transactions" ["as_text"];
    ListApps = GET "/apps" [];
    GetAppLogs = GET "/apps/{app}/logs" [];
}

impl Route {
    /// If the path is this route's, the name in it; that is empty for a route without one.
    fn name_in(&self, path: &str) -> Option<String> {
        let (mut given, mut name) = (path.strip_prefix(PREFIX)?.split('/'), String::new());
        for expected in self.path.split('/') {
            let segment = given.next()?;
            if expected.starts_with('{') && !segment.is_empty() {
                // URL parsers remove the segments `.` and `..`, which are valid names. `~` is in no valid name.
                let decoded = unescaped(segment)?;
                name = decoded.strip_prefix('~').unwrap_or(&decoded).to_owned();
            } else if segment != expected {
                return None;
            }
        }
        given.next().is_none().then_some(name)
    }
}

/// The route of a request, and the name in its path.
///
/// # Errors
/// The methods that the path has instead; none if the path is unknown.
pub fn find(method: &str, path: &str) -> Result<(&'static Route, String), Vec<&'static str>> {
    let mut others = Vec::new();
    for route in ROUTES {
        match route.name_in(path) {
            Some(name) if route.method == method => return Ok((route, name)),
            Some(_) => others.push(route.method),
            None => {}
        }
    }
    Err(others)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::BTreeSet;

    #[test]
    fn the_routes_are_those_of_the_description() {
        let description: Value = serde_json::from_str(crate::OPENAPI).expect("JSON");
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let resolved = |value: &Value| match value["$ref"].as_str() {
            Some(pointer) => description.pointer(&pointer[1..]).expect("a target").clone(),
            None => value.clone(),
        };
        let mut described = BTreeSet::new();
        for (path, methods) in description["paths"].as_object().expect("paths") {
            for (method, operation) in methods.as_object().expect("methods") {
                let parameters = operation["parameters"].as_array().into_iter().flatten().map(resolved);
                let query = parameters.filter(|each| each["in"] == "query").map(|each| text(&each["name"])).collect();
                let id = text(&operation["operationId"]).to_lowercase();
                described.insert((id, method.to_uppercase(), path.clone(), query));
            }
        }
        fn row(route: &Route) -> (String, String, String, Vec<String>) {
            let query: Vec<String> = route.query.iter().map(|name| (*name).to_owned()).collect();
            let id = format!("{:?}", route.operation).to_lowercase();
            (id, route.method.to_owned(), format!("{PREFIX}{}", route.path), query)
        }
        let served: BTreeSet<_> = ROUTES.iter().map(row).collect();
        let differing: Vec<_> = served.symmetric_difference(&described).collect();
        assert!(differing.is_empty(), "{differing:?}");
    }

    #[test]
    fn every_route_is_reached_by_its_own_path() {
        for route in ROUTES {
            assert_eq!(find(route.method, &format!("{PREFIX}{}", route.path)).map(|found| found.0), Ok(route));
        }
    }

    #[test]
    fn a_path_holds_one_decoded_name() {
        let name = |path: &str| find("GET", path).map(|found| found.1);
        assert_eq!(name("/api/v1/maps/a%3Ab/entries"), Ok("a:b".to_owned()));
        assert_eq!(name("/api/v1/maps/~.."), Ok("..".to_owned()));
        for unknown in ["/api/v1/maps/", "/api/v1/maps/a/b", "/api/v1/maps/%FF", "/api/v11/maps", "/maps", ""] {
            assert_eq!(name(unknown), Err(Vec::new()), "{unknown}");
        }
        assert_eq!(find("POST", "/api/v1/maps/m"), Err(vec!["GET", "PUT", "DELETE"]));
    }
}
