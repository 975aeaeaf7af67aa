//! Names the deployer policy's rule for each field of a deploy that a client controls.
//!
//! The patterns list every field, so a new field does not compile until it has a rule here. When you choose that
//! rule, consider what an operator's later deploy does with the stored value.

use crate::deploys::project::{Settings, UpRequest};
use crate::spec::choices::{Choices, Host};
use crate::spec::environment::EnvironmentTemplate;
use crate::spec::stack::{Stack, StackFile};

const _: fn(UpRequest) = |request| {
    let UpRequest {
        // See below.
        stack: _,
        settings: _,
        // These decide what the plan changes or removes, and `Policy::check_plan` checks the plan.
        may_finish: _,
        orphans: _,
        remove_orphans: _,
        pull: _,
        is_partial: _,
        // These decide which images the server verifies, and with which login.
        unbuilt: _,
        logins: _,
        // The server ignores a deployer's value.
        ca: _,
        // The server compares these with its own records, which can only refuse the deploy.
        previous: _,
        variables: _,
        started: _,
        // These are limited in size, and only appear in the history and in questions before a deploy.
        inputs: _,
        commit: _,
        is_older_commit: _,
        // They can only refuse this deploy, and the stack remembers a bounded number of their checksums.
        risks: _,
        // They only waive a risk that the client could accept anyway.
        removed_hosts: _,
        has_default_name: _,
    } = request;
};

const _: fn(Stack) = |stack| {
    let Stack {
        // It must be the token's stack.
        name: _,
        // `Policy::check` checks these key by key.
        services: _,
        networks: _,
        configs: _,
        secrets: _,
        // A network counts when a service uses it.
        external_networks: _,
        // These order, restart and wait for services. They change no specification.
        depends_on: _,
        restarts_after: _,
        optional: _,
        start_limits: _,
        awaited: _,
        // See `policy/templates.rs`. A protected service never gets a value from `other_variables`.
        environments: _,
        other_variables: _,
        // Its values only become `other_variables` of a stack that keeps the deployer as its author.
        variables_by_service: _,
        // The server replaces the client's value.
        template_author: _,
        // It decides which of the deploy's own values are masked.
        from_environment: _,
        // Only this deploy's plan shows them.
        notes: _,
    } = stack;
};

const _: fn(StackFile, EnvironmentTemplate) = |file, template| {
    let StackFile {
        // `Policy::check` checks it key by key.
        spec: _,
        // `Policy::check_plan` refuses new content for a protected service.
        content: _,
        // `project::validate` refuses it.
        keeps: _,
    } = file;
    let EnvironmentTemplate {
        // A protected service gets an operator's template. `Policy::check_rendered` checks the others.
        defaults: _,
        takes_all: _,
        values: _,
        overrides: _,
        // The server replaces the client's value.
        is_frozen: _,
    } = template;
};

const _: fn(Settings) = |settings| {
    let Settings {
        choices:
            Choices {
                // These open a service to the outside: see `policy/choices.rs`.
                hosts: _,
                ports: _,
                // These choose between a volume, a config and no mount, none of which reaches the host.
                mounts: _,
                read_only_mounts: _,
                image_volumes: _,
            },
        // These add volumes, a health check or DNS round robin to a later translation.
        images: _,
        without_ipvs: _,
        // These only decide which notes and questions a later `swarmer up` shows.
        files: _,
        mounted: _,
        shown_warnings: _,
    } = settings;
};

const _: fn(Host) = |host| {
    // `Policy::check_choices` checks the name. The port is that of the service's own container.
    let Host { name: _, port: _ } = host;
};
