//! Builds the CronJobs of `spec.backup`, the Job of `spec.recovery`, their ServiceAccounts, and the rule that lets a backup read all
//! streams.
//!
//! The Jobs run the `felix` of the brokers' image, which may be that of the last release. So they get a newer flag only if the spec
//! asks for it. `felix` ignores variables that it does not know.

use std::collections::BTreeMap;

use felix_crds::{AccessRule, RecoverySpec, Right, StoreSpec};
use k8s_openapi::{
    api::{
        batch::v1::{CronJob, CronJobSpec, Job, JobSpec, JobTemplateSpec},
        core::v1::{
            ConfigMapProjection, Container, EnvFromSource, EnvVar, KeyToPath, PodSpec, PodTemplateSpec,
            ProjectedVolumeSource, ResourceRequirements, SecretEnvSource, SecretProjection, ServiceAccount,
            ServiceAccountTokenProjection, Toleration, Volume, VolumeMount, VolumeProjection,
        },
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde_json::json;

use super::{
    metadata::{owned, with_common},
    pod,
};
use crate::{
    cluster::validated::{Backup, Recovery, ValidatedCluster},
    k8s::{
        difference::hex_digest,
        names::{ADMIN_PORT, CLI_CONTAINER, CLUSTER_LABEL, ClusterNames, TEMPLATE_HASH, string_map},
        pods::{scheduling, without_mesh_injection},
    },
};

const FOLDER: &str = "/etc/felix";
const VOLUME: &str = "felix";
/// The file in [`FOLDER`] with the CA of the store.
const STORE_CA: &str = "store-ca.crt";
/// A backup that hangs would hold up all later ones. A long first backup goes on in the next Job.
const BACKUP_DEADLINE_SECONDS: i64 = 6 * 3600;
/// A verification that is cut short begins again, so it gets most of a week.
const VERIFY_DEADLINE_SECONDS: i64 = 6 * 86_400;
/// How long a pod stays on a node that has failed. By default Kubernetes waits for five minutes.
const DEAD_NODE_SECONDS: i64 = 30;

/// One command of `felix` that uses a store.
struct Task<'a> {
    store: &'a StoreSpec,
    resources: &'a ResourceRequirements,
    account: String,
    /// `kubectl felix` takes the URL from these.
    arguments: Vec<String>,
    /// Variables beside those that every command gets.
    variables: &'a [(&'a str, &'a str)],
    deadline_seconds: Option<i64>,
}

pub(crate) fn access_rule(names: &ClusterNames) -> AccessRule {
    AccessRule {
        service_account: Some(format!("{}/{}", names.namespace(), names.backup())),
        user: None,
        group: None,
        may: vec![Right::Subscribe],
        prefix: None,
        consumer_groups: None,
    }
}

pub(crate) fn service_account(cluster: &ValidatedCluster, name: String, store: &StoreSpec) -> ServiceAccount {
    let mut metadata = owned(cluster, name);
    let mut annotations = cluster.service_account.annotations.clone();
    annotations.extend(store.service_account_annotations.clone());
    metadata.annotations = Some(annotations).filter(|all| !all.is_empty());
    ServiceAccount {
        metadata,
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// The CronJob that makes backups.
pub(crate) fn backups(cluster: &ValidatedCluster, backup: &Backup) -> CronJob {
    let spec = &backup.spec;
    let task = Task {
        store: &spec.store,
        resources: &backup.resources,
        account: cluster.names.backup(),
        arguments: vec![
            "backup".to_owned(),
            spec.store.url.clone(),
            format!("--keep={}d", spec.keep_days),
        ],
        variables: &[],
        deadline_seconds: Some(BACKUP_DEADLINE_SECONDS),
    };
    cron_job(cluster, cluster.names.backup(), &spec.schedule, &task)
}

/// The CronJob that verifies them.
pub(crate) fn verifications(cluster: &ValidatedCluster, backup: &Backup) -> CronJob {
    let spec = &backup.spec;
    let task = Task {
        store: &spec.store,
        resources: &backup.resources,
        account: cluster.names.backup(),
        arguments: vec!["backup".to_owned(), "verify".to_owned(), spec.store.url.clone()],
        // It warns of what would stop a recovery.
        variables: &[("FELIX_RESTORE_EXCLUSIVE", "true")],
        deadline_seconds: Some(VERIFY_DEADLINE_SECONDS),
    };
    cron_job(
        cluster,
        cluster.names.verification(),
        &spec.verify_schedule,
        &task,
    )
}

/// The arguments of the `felix` that carries out this recovery.
pub(crate) fn recovery_arguments(spec: &RecoverySpec) -> Vec<String> {
    let mut arguments = vec!["restore".to_owned(), spec.store.url.clone()];
    arguments.extend(spec.until.as_ref().map(|time| format!("--until={time}")));
    arguments.extend(spec.writer.as_ref().map(|id| format!("--writer={id}")));
    arguments.extend(
        spec.retention_seconds()
            .map(|seconds| format!("--retention-age={seconds}s")),
    );
    arguments.extend(spec.skip_damaged.then(|| "--skip-damaged".to_owned()));
    arguments
}

/// The Job that restores all streams.
pub(crate) fn recovery(cluster: &ValidatedCluster, recovery: &Recovery) -> Job {
    // In a drill the source gets newer backups all the time, so a repeated Job must keep the streams that an earlier one has restored.
    // After a disaster such a stream lacks records, for example because spec.recovery.until was too early.
    let is_drill = cluster.backup.as_ref().is_none_or(|backup| backup.spec.suspend);
    // The restore is exclusive, because an earlier Job may have restored from another URL or writer.
    let mut variables = vec![("FELIX_RESTORE_EXCLUSIVE", "true")];
    if is_drill {
        variables.push(("FELIX_ALLOW_INCOMPLETE", "true"));
    }
    let task = Task {
        store: &recovery.spec.store,
        resources: &recovery.resources,
        account: cluster.names.recovery(),
        arguments: recovery_arguments(&recovery.spec),
        variables: &variables,
        deadline_seconds: None,
    };
    let JobTemplateSpec { metadata, spec } = job(cluster, &task);
    let ObjectMeta {
        labels, annotations, ..
    } = metadata.unwrap_or_default();
    let mut metadata = owned(cluster, cluster.names.recovery());
    metadata
        .labels
        .get_or_insert_default()
        .extend(labels.unwrap_or_default());
    metadata.annotations = annotations;
    Job {
        metadata,
        spec,
        status: None,
    }
}

fn cron_job(cluster: &ValidatedCluster, name: String, schedule: &str, task: &Task<'_>) -> CronJob {
    let is_suspended = cluster.backup.as_ref().is_some_and(|backup| backup.spec.suspend);
    CronJob {
        metadata: owned(cluster, name),
        spec: Some(CronJobSpec {
            schedule: schedule.trim().to_owned(),
            concurrency_policy: Some("Forbid".to_owned()),
            suspend: Some(is_suspended || cluster.replicas == 0 || cluster.lacks_streams()),
            successful_jobs_history_limit: Some(1),
            failed_jobs_history_limit: Some(3),
            job_template: job(cluster, task),
            ..CronJobSpec::default()
        }),
        status: None,
    }
}

/// Builds the template of a Job. It carries a hash of the pod, which tells later whether the Job is outdated.
fn job(cluster: &ValidatedCluster, task: &Task<'_>) -> JobTemplateSpec {
    let mut labels = with_common(cluster, BTreeMap::new());
    // Azure's webhook gives a pod its identity only if the pod has this label.
    if task
        .store
        .service_account_annotations
        .contains_key("azure.workload.identity/client-id")
    {
        labels.extend(string_map([("azure.workload.identity/use", "true")]));
    }
    labels.extend(task.store.pod_labels.clone());
    // The NetworkPolicy admits the pods of `felix` by this name.
    labels.extend(string_map([
        ("app.kubernetes.io/name", "felix-cli"),
        ("app.kubernetes.io/component", "backup"),
        (CLUSTER_LABEL, cluster.names.cluster()),
    ]));
    let mut metadata = without_mesh_injection(labels, [].into());
    let template = PodTemplateSpec {
        metadata: Some(metadata.clone()),
        spec: Some(pod(cluster, task)),
    };
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(TEMPLATE_HASH.to_owned(), hex_digest(&json!(template)));
    JobTemplateSpec {
        metadata: Some(metadata),
        spec: Some(JobSpec {
            active_deadline_seconds: task.deadline_seconds,
            // If retention has removed records that no backup holds, only the first attempt fails. A retry would
            // succeed and hide the loss.
            backoff_limit: Some(0),
            template,
            ..JobSpec::default()
        }),
    }
}

/// Builds the pod of a Job. It has the image, the nodes and the security context of the brokers, because admission is
/// known to allow these.
fn pod(cluster: &ValidatedCluster, task: &Task<'_>) -> PodSpec {
    let broker = pod::pod(cluster);
    let scheduled = scheduling(&cluster.scheduling);
    // These come first, because the first match counts, and brokers on local disks may tolerate a dead node for ever.
    let mut tolerations = Vec::from(["not-ready", "unreachable"].map(|taint| Toleration {
        key: Some(format!("node.kubernetes.io/{taint}")),
        operator: Some("Exists".to_owned()),
        effect: Some("NoExecute".to_owned()),
        toleration_seconds: Some(DEAD_NODE_SECONDS),
        value: None,
    }));
    tolerations.extend(broker.tolerations.unwrap_or_default());
    PodSpec {
        automount_service_account_token: Some(false),
        containers: vec![container(cluster, task)],
        enable_service_links: Some(false),
        image_pull_secrets: broker.image_pull_secrets,
        restart_policy: Some("Never".to_owned()),
        security_context: broker.security_context,
        service_account_name: Some(task.account.clone()),
        tolerations: Some(tolerations),
        volumes: Some(vec![volume(&cluster.names, task.store)]),
        ..scheduled
    }
}

fn container(cluster: &ValidatedCluster, task: &Task<'_>) -> Container {
    let broker = pod::container(cluster);
    let credentials = |name: &String| EnvFromSource {
        secret_ref: Some(SecretEnvSource {
            name: name.clone(),
            optional: None,
        }),
        ..EnvFromSource::default()
    };
    Container {
        name: CLI_CONTAINER.to_owned(),
        image: Some(image(cluster).clone()),
        image_pull_policy: broker.image_pull_policy,
        command: Some(vec!["/usr/local/bin/felix".to_owned()]),
        args: Some(task.arguments.clone()),
        env: Some(variables(cluster, task)),
        env_from: task
            .store
            .secret_name
            .as_ref()
            .map(|name| vec![credentials(name)]),
        resources: Some(task.resources.clone()),
        security_context: broker.security_context,
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![VolumeMount {
            name: VOLUME.to_owned(),
            mount_path: FOLDER.to_owned(),
            read_only: Some(true),
            ..VolumeMount::default()
        }]),
        ..Container::default()
    }
}

/// A new image is used once a broker serves with it. So a wrong one does not stop the backups of the brokers that still serve.
pub(super) fn image(cluster: &ValidatedCluster) -> &String {
    let wanted = &cluster.image.reference;
    match cluster.serving_images.first() {
        Some(former) if !cluster.serving_images.contains(wanted) => former,
        Some(_) | None => wanted,
    }
}

fn variables(cluster: &ValidatedCluster, task: &Task<'_>) -> Vec<EnvVar> {
    let names = &cluster.names;
    let store = task.store;
    let admin_apis = (0..cluster.replicas.max(1))
        .map(|ordinal| format!("{}:{ADMIN_PORT}", names.pod_host(&names.pod(ordinal))));
    // The issuer of an own certificate must not vouch for where the admin token goes.
    let admin_ca = if cluster.has_own_certificate {
        "admin-ca.crt"
    } else {
        "ca.crt"
    };
    let mut all = BTreeMap::from([
        ("FELIX_ADDRESS", names.client_address()),
        ("FELIX_ADMIN_API", Vec::from_iter(admin_apis).join(",")),
        ("FELIX_CA", format!("{FOLDER}/ca.crt")),
        ("FELIX_ADMIN_API_CA", format!("{FOLDER}/{admin_ca}")),
        ("FELIX_TOKEN_FILE", format!("{FOLDER}/token")),
        ("FELIX_ADMIN_API_TOKEN_FILE", format!("{FOLDER}/admin-token")),
        // The operator may not read logs, but it sees this file in the pod's status.
        ("FELIX_WARNINGS_FILE", "/dev/termination-log".to_owned()),
    ]);
    for (name, value) in task.variables {
        all.insert(*name, (*value).to_owned());
    }
    if store.ca_config_map.is_some() {
        // The folder keeps the public CAs trusted.
        all.insert("SSL_CERT_FILE", format!("{FOLDER}/{STORE_CA}"));
        all.insert("SSL_CERT_DIR", "/etc/ssl/certs".to_owned());
    }
    all.extend(
        store
            .env
            .iter()
            .map(|variable| (variable.name.as_str(), variable.value.clone())),
    );
    let variable = |(name, value): (&str, String)| EnvVar {
        name: name.to_owned(),
        // Kubernetes does not store an empty value, which would then look like a change.
        value: Some(value).filter(|value| !value.is_empty()),
        value_from: None,
    };
    all.into_iter().map(variable).collect()
}

fn volume(names: &ClusterNames, store: &StoreSpec) -> Volume {
    let token = KeyToPath {
        key: "token".to_owned(),
        path: "admin-token".to_owned(),
        mode: None,
    };
    let mut sources = vec![
        VolumeProjection {
            config_map: Some(ConfigMapProjection {
                name: names.ca(),
                items: None,
                optional: None,
            }),
            ..VolumeProjection::default()
        },
        VolumeProjection {
            secret: Some(SecretProjection {
                name: names.admin_token(),
                items: Some(vec![token]),
                optional: None,
            }),
            ..VolumeProjection::default()
        },
        VolumeProjection {
            service_account_token: Some(ServiceAccountTokenProjection {
                audience: Some(names.audience()),
                expiration_seconds: None,
                path: "token".to_owned(),
            }),
            ..VolumeProjection::default()
        },
    ];
    if let Some(name) = &store.ca_config_map {
        let ca = KeyToPath {
            key: "ca.crt".to_owned(),
            path: STORE_CA.to_owned(),
            mode: None,
        };
        sources.push(VolumeProjection {
            config_map: Some(ConfigMapProjection {
                name: name.clone(),
                items: Some(vec![ca]),
                optional: None,
            }),
            ..VolumeProjection::default()
        });
    }
    Volume {
        name: VOLUME.to_owned(),
        projected: Some(ProjectedVolumeSource {
            default_mode: None,
            sources: Some(sources),
        }),
        ..Volume::default()
    }
}
