//! Finds the containers that an engine has kept from a Swarm that it has left (rule S2).
//!
//! `docker swarm leave` removes the containers of the node's tasks, except when the node could not start, as with an
//! expired certificate. No Swarm would ever remove those, and they would keep their logs and images for good.

use serde_json::Value;

use crate::spec::json::items;
use crate::spec::labels::TASK_ID_LABEL;
use crate::spec::views::ListedContainerView;

/// Returns the IDs of the stopped tasks in the answer to `GET /containers/json`.
pub fn stopped_tasks(containers: &Value) -> Vec<&str> {
    let is_stopped_task = |container: &ListedContainerView| {
        // `docker commit` copies the labels into an image, so a user's container can have them too.
        let task = container.label(TASK_ID_LABEL);
        let is_named = |name: &str| name.rsplit('.').next() == Some(task);
        container.state() == "exited" && !task.is_empty() && container.names().any(is_named)
    };
    let all = items(containers).map(ListedContainerView);
    let stopped = all.filter(is_stopped_task);
    stopped.map(ListedContainerView::id).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_stopped_containers_that_swarm_made_are_found() {
        let task = json!({ TASK_ID_LABEL: "t1" });
        let containers = json!([
            { "Id": "task", "Names": ["/shop_web.1.t1"], "State": "exited", "Labels": task },
            { "Id": "running", "Names": ["/shop_web.2.t1"], "State": "running", "Labels": task },
            { "Id": "committed", "Names": ["/rescue"], "State": "exited", "Labels": task },
            { "Id": "plain", "Names": ["/mine."], "State": "exited", "Labels": {} },
        ]);
        assert_eq!(stopped_tasks(&containers), ["task"]);
    }
}
