//! Builds the CronJob of `spec.backup`, its ServiceAccount, and the rule that lets it read all streams.

use felix_crds::{AccessRule, BackupSpec, Right};
use k8s_openapi::api::{
    batch::v1::{CronJob, CronJobSpec, JobSpec, JobTemplateSpec},
    core::v1::{
        ConfigMapProjection, Container, EnvFromSource, KeyToPath, PodSpec, PodTemplateSpec,
        ProjectedVolumeSource, ResourceRequirements, SecretEnvSource, SecretProjection, ServiceAccount,
        ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection,
    },
};

use super::{
    metadata::{owned, with_common},
    pod::{self, quantities, variable},
};
use crate::{
    cluster::validated::ValidatedCluster,
    k8s::{
        names::{ADMIN_PORT, CLUSTER_LABEL, ClusterNames, string_map},
        pods::{scheduling, without_mesh_injection},
    },
};

const FOLDER: &str = "/etc/felix";
const VOLUME: &str = "felix";
/// A Job whose pod never starts would hold up all later ones. A long first backup goes on in the next Job.
const DEADLINE_SECONDS: i64 = 6 * 3600;

pub(crate) fn access_rule(names: &ClusterNames) -> AccessRule {
    AccessRule {
        service_account: Some(format!("{}/{}", names.namespace(), names.backup())),
        user: None,
        group: None,
        may: vec![Right::Subscribe],
    }
}

pub(crate) fn service_account(cluster: &ValidatedCluster, spec: &BackupSpec) -> ServiceAccount {
    let mut metadata = owned(cluster, cluster.names.backup());
    let mut annotations = cluster.service_account.annotations.clone();
    annotations.extend(spec.service_account_annotations.clone());
    metadata.annotations = Some(annotations).filter(|all| !all.is_empty());
    ServiceAccount {
        metadata,
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

pub(crate) fn cron_job(cluster: &ValidatedCluster, spec: &BackupSpec) -> CronJob {
    let mut labels = with_common(cluster, spec.pod_labels.clone());
    // The NetworkPolicy admits the pods of `felix` by this name.
    labels.extend(string_map([
        ("app.kubernetes.io/name", "felix-cli"),
        ("app.kubernetes.io/component", "backup"),
        (CLUSTER_LABEL, cluster.names.cluster()),
    ]));
    let metadata = without_mesh_injection(labels, [].into());
    let job = JobSpec {
        active_deadline_seconds: Some(DEADLINE_SECONDS),
        // A retry would succeed after retention has outrun the backup, and hide that.
        backoff_limit: Some(0),
        template: PodTemplateSpec {
            metadata: Some(metadata.clone()),
            spec: Some(pod(cluster, spec)),
        },
        ..JobSpec::default()
    };
    CronJob {
        metadata: owned(cluster, cluster.names.backup()),
        spec: Some(CronJobSpec {
            schedule: spec.schedule.trim().to_owned(),
            concurrency_policy: Some("Forbid".to_owned()),
            suspend: Some(cluster.replicas == 0),
            successful_jobs_history_limit: Some(1),
            failed_jobs_history_limit: Some(3),
            job_template: JobTemplateSpec {
                metadata: Some(metadata),
                spec: Some(job),
            },
            ..CronJobSpec::default()
        }),
        status: None,
    }
}

/// It has the image, the nodes and the security context of the brokers, which admission is known to allow.
fn pod(cluster: &ValidatedCluster, spec: &BackupSpec) -> PodSpec {
    let broker = pod::pod(cluster);
    PodSpec {
        automount_service_account_token: Some(false),
        containers: vec![container(cluster, spec)],
        enable_service_links: Some(false),
        image_pull_secrets: broker.image_pull_secrets,
        restart_policy: Some("Never".to_owned()),
        security_context: broker.security_context,
        service_account_name: Some(cluster.names.backup()),
        volumes: Some(vec![volume(&cluster.names)]),
        ..scheduling(&cluster.scheduling)
    }
}

/// `kubectl felix restore` takes the URL from the second argument.
fn container(cluster: &ValidatedCluster, spec: &BackupSpec) -> Container {
    let (names, broker) = (&cluster.names, pod::container(cluster));
    let admin_apis = (0..cluster.replicas.clamp(1, 3))
        .map(|ordinal| format!("{}:{ADMIN_PORT}", names.pod_host(&names.pod(ordinal))));
    let credentials = |name: &String| EnvFromSource {
        secret_ref: Some(SecretEnvSource {
            name: name.clone(),
            optional: None,
        }),
        ..EnvFromSource::default()
    };
    Container {
        name: "felix".to_owned(),
        image: broker.image,
        image_pull_policy: broker.image_pull_policy,
        command: Some(vec!["/usr/local/bin/felix".to_owned()]),
        args: Some(vec![
            "backup".to_owned(),
            spec.url.clone(),
            format!("--keep={}d", spec.keep_days),
        ]),
        env: Some(vec![
            variable("FELIX_ADDRESS", names.client_address()),
            variable("FELIX_ADMIN_API", Vec::from_iter(admin_apis).join(",")),
            variable("FELIX_CA", format!("{FOLDER}/ca.crt")),
            // The issuer of an own certificate must not vouch for where the admin token goes.
            variable(
                "FELIX_ADMIN_API_CA",
                format!(
                    "{FOLDER}/{}",
                    if cluster.has_own_certificate {
                        "admin-ca.crt"
                    } else {
                        "ca.crt"
                    }
                ),
            ),
            variable("FELIX_TOKEN_FILE", format!("{FOLDER}/token")),
            variable("FELIX_ADMIN_API_TOKEN_FILE", format!("{FOLDER}/admin-token")),
        ]),
        env_from: spec.secret_name.as_ref().map(|name| vec![credentials(name)]),
        resources: Some(ResourceRequirements {
            requests: quantities(&string_map([("cpu", "50m"), ("memory", "128Mi")])),
            limits: quantities(&string_map([("cpu", "1"), ("memory", "384Mi")])),
            ..ResourceRequirements::default()
        }),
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

fn volume(names: &ClusterNames) -> Volume {
    let token = KeyToPath {
        key: "token".to_owned(),
        path: "admin-token".to_owned(),
        mode: None,
    };
    let sources = vec![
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
    Volume {
        name: VOLUME.to_owned(),
        projected: Some(ProjectedVolumeSource {
            default_mode: None,
            sources: Some(sources),
        }),
        ..Volume::default()
    }
}
