//! Clients of a cluster that run in the scenario's own process and dial the client Service.

use anyhow::{Context, Result};
use felix_client::{Builder, Client};

use crate::{Space, wait::QUICK};

impl Space {
    /// A client builder that can connect without further requests to the API server.
    ///
    /// # Errors
    /// If the cluster has no Service or no CA.
    pub async fn client_of(&self, cluster: &str) -> Result<Builder> {
        let client = Client::builder(&self.client_address(cluster).await?).server_name(cluster);
        Ok(client
            .ca_pem(self.ca_bundle(cluster).await?)
            .connect_timeout(QUICK))
    }

    /// A client of a cluster, by its client Service.
    ///
    /// # Errors
    /// If it cannot connect.
    pub async fn connect(&self, cluster: &str) -> Result<Client> {
        let ca = self.ca_bundle(cluster).await?;
        self.connect_with(cluster, &ca).await
    }

    /// The same, trusting another bundle.
    ///
    /// # Errors
    /// If it cannot connect.
    pub async fn connect_with(&self, cluster: &str, ca: &str) -> Result<Client> {
        let address = self.client_address(cluster).await?;
        let name = format!("{cluster}.{}.svc", self.name);
        let client = Client::builder(&address).ca_pem(ca.as_bytes()).server_name(&name);
        // A ready cluster does not promise that kube-proxy has its Service within the client's default timeout.
        client
            .connect_timeout(QUICK)
            .connect()
            .await
            .with_context(|| format!("cannot connect to {address}"))
    }
}
