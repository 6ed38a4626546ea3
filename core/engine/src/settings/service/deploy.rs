//! Lists the settings that a stack file has below `deploy`: the number and placement of tasks, and the policies for
//! restarts, updates and rollbacks.

use wardroom_api::v1::{FailureAction, RestartCondition, RollOrder};
use wardroom_api::{LabelTable, Labeled};

use super::{restart, rollback, update};
use crate::settings::{Form, Setting};

/// The choices for what happens if a rollback fails. As in Docker, the choice `rollback` is accepted but acts like
/// `pause`, because a failed rollback is not rolled back in turn.
const ROLLBACK_FAILURE_ACTIONS: LabelTable = &[
    ("pause", FailureAction::Pause as i32),
    ("continue", FailureAction::Continue as i32),
    ("rollback", FailureAction::Pause as i32),
];

pub(super) const ROWS: &[Setting] = &[
    Setting {
        key: "deploy.mode",
        option: "mode",
        value_name: "MODE",
        help: "Set the service mode; global runs one task per node, and jobs run to completion",
        ..Setting::new(Form::Mode(|spec| spec))
    },
    Setting {
        key: "deploy.replicas",
        option: "replicas",
        value_name: "R",
        help: "Set the number of tasks",
        ..Setting::new(Form::Count(|spec| &mut spec.replicas))
    },
    Setting {
        key: "deploy.labels",
        option: "label",
        value_name: "k=v",
        help: "Set a label",
        field: "/Labels",
        ..Setting::new(Form::Labels(|spec| &mut spec.labels))
    },
    Setting {
        key: "deploy.placement.constraints",
        option: "constraint",
        value_name: "KEY==VALUE",
        help: "Add a placement constraint, e.g. node.role==worker",
        field: "/TaskTemplate/Placement/Constraints",
        ..Setting::new(Form::Constraints(|spec| &mut spec.constraints))
    },
    Setting {
        key: "deploy.placement.max_replicas_per_node",
        option: "replicas-max-per-node",
        value_name: "N",
        help: "Limit the number of tasks per node; 0 for no limit",
        field: "/TaskTemplate/Placement/MaxReplicas",
        ..Setting::new(Form::Count(|spec| &mut spec.max_per_node))
    },
    Setting {
        key: "deploy.restart_policy.condition",
        option: "restart-condition",
        value_name: "WHEN",
        help: "Set the condition for restarting a task after it exits (default any)",
        field: "/TaskTemplate/RestartPolicy/Condition",
        ..Setting::new(Form::Choice(|spec| &mut restart(spec).condition, RestartCondition::LABELS))
    },
    Setting {
        key: "deploy.restart_policy.delay",
        option: "restart-delay",
        value_name: "DURATION",
        help: "Set the restart delay, which doubles after each failure (default 5s)",
        field: "/TaskTemplate/RestartPolicy/Delay",
        ..Setting::new(Form::Duration(|spec| &mut restart(spec).delay_ms))
    },
    Setting {
        key: "deploy.restart_policy.max_attempts",
        option: "restart-max-attempts",
        value_name: "N",
        help: "Limit how many times a task is restarted within --restart-window; 0 for no limit",
        field: "/TaskTemplate/RestartPolicy/MaxAttempts",
        ..Setting::new(Form::Attempts(|spec| &mut restart(spec).max_attempts))
    },
    Setting {
        key: "deploy.restart_policy.window",
        option: "restart-window",
        value_name: "DURATION",
        help: "Set the time window for counting restarts",
        field: "/TaskTemplate/RestartPolicy/Window",
        ..Setting::new(Form::Duration(|spec| &mut restart(spec).window_ms))
    },
    Setting {
        key: "deploy.update_config.parallelism",
        option: "update-parallelism",
        value_name: "N",
        help: "Set how many tasks are updated at once; 0 for all (default 1)",
        field: "/UpdateConfig/Parallelism",
        ..Setting::new(Form::Count(|spec| &mut update(spec).parallelism))
    },
    Setting {
        key: "deploy.update_config.delay",
        option: "update-delay",
        value_name: "DURATION",
        help: "Set the delay between batches of tasks during an update",
        field: "/UpdateConfig/Delay",
        ..Setting::new(Form::Duration(|spec| &mut update(spec).delay_ms))
    },
    Setting {
        key: "deploy.update_config.failure_action",
        option: "update-failure-action",
        value_name: "ACTION",
        help: "Set what happens if an update fails (default pause)",
        field: "/UpdateConfig/FailureAction",
        ..Setting::new(Form::Choice(|spec| &mut update(spec).on_failure, FailureAction::LABELS))
    },
    Setting {
        key: "deploy.update_config.monitor",
        option: "update-monitor",
        value_name: "DURATION",
        help: "Set how long to monitor each updated task for failure (default 5s)",
        field: "/UpdateConfig/Monitor",
        ..Setting::new(Form::Duration(|spec| &mut update(spec).monitor_ms))
    },
    Setting {
        key: "deploy.update_config.max_failure_ratio",
        option: "update-max-failure-ratio",
        value_name: "RATIO",
        help: "Set the fraction of tasks that may fail during an update, e.g. 0.2",
        field: "/UpdateConfig/MaxFailureRatio",
        ..Setting::new(Form::Ratio(|spec| &mut update(spec).max_failure_ppm))
    },
    Setting {
        key: "deploy.update_config.order",
        option: "update-order",
        value_name: "ORDER",
        help: "Set whether an update stops each task before or after starting its replacement (default stop-first)",
        field: "/UpdateConfig/Order",
        ..Setting::new(Form::Choice(|spec| &mut update(spec).order, RollOrder::LABELS))
    },
    Setting {
        key: "deploy.rollback_config.parallelism",
        option: "rollback-parallelism",
        value_name: "N",
        help: "Set how many tasks are rolled back at once; 0 for all (default 1)",
        field: "/RollbackConfig/Parallelism",
        ..Setting::new(Form::Count(|spec| &mut rollback(spec).parallelism))
    },
    Setting {
        key: "deploy.rollback_config.delay",
        option: "rollback-delay",
        value_name: "DURATION",
        help: "Set the delay between batches of tasks during a rollback",
        field: "/RollbackConfig/Delay",
        ..Setting::new(Form::Duration(|spec| &mut rollback(spec).delay_ms))
    },
    Setting {
        key: "deploy.rollback_config.failure_action",
        option: "rollback-failure-action",
        value_name: "ACTION",
        help: "Set what happens if a rollback fails (default pause)",
        field: "/RollbackConfig/FailureAction",
        ..Setting::new(Form::Choice(|spec| &mut rollback(spec).on_failure, ROLLBACK_FAILURE_ACTIONS))
    },
    Setting {
        key: "deploy.rollback_config.monitor",
        option: "rollback-monitor",
        value_name: "DURATION",
        help: "Set how long to monitor each rolled-back task for failure (default 5s)",
        field: "/RollbackConfig/Monitor",
        ..Setting::new(Form::Duration(|spec| &mut rollback(spec).monitor_ms))
    },
    Setting {
        key: "deploy.rollback_config.max_failure_ratio",
        option: "rollback-max-failure-ratio",
        value_name: "RATIO",
        help: "Set the fraction of tasks that may fail during a rollback, e.g. 0.2",
        field: "/RollbackConfig/MaxFailureRatio",
        ..Setting::new(Form::Ratio(|spec| &mut rollback(spec).max_failure_ppm))
    },
    Setting {
        key: "deploy.rollback_config.order",
        option: "rollback-order",
        value_name: "ORDER",
        help: "Set whether a rollback stops each task before or after starting its replacement (default stop-first)",
        field: "/RollbackConfig/Order",
        ..Setting::new(Form::Choice(|spec| &mut rollback(spec).order, RollOrder::LABELS))
    },
];
