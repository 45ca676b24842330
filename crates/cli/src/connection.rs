//! Connects a client as the command line says.

use std::fs;
use std::path::Path;

use liftbridge_client::{Client, ClientBuilder, TlsOptions};

use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::note;

impl ConnectionArguments {
    /// Connects to the cluster that the arguments name.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        Ok(self.builder()?.connect().await?)
    }

    /// The builder of a client with the options from the command line. The caller can add more options.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, Failure> {
        let builder = self.anonymous_builder()?;
        if self.local.is_some() {
            return Ok(builder);
        }
        Ok(self.credentials.read()?.into_iter().fold(builder, ClientBuilder::credentials))
    }

    /// The same without credentials.
    pub(crate) fn anonymous_builder(&self) -> Result<ClientBuilder, Failure> {
        let mut builder = match &self.local {
            Some(_) if self.credentials.are_named() => {
                return Err(Failure::Usage("--local acts as a superuser: leave out the user or the token".to_owned()));
            }
            Some(data_directory) => Client::local(data_directory),
            None => Client::builder(self.addresses.iter().filter(|address| !address.is_empty()).cloned()),
        };
        builder = builder.connect_timeout(self.timeout).request_timeout(self.timeout).ack_timeout(self.timeout);
        builder = builder.on_dead_connection(|error| note!("connecting again: {error}"));
        builder = builder.on_lost_cluster(|address| {
            note!("the server at {address} has lost its cluster, and no better one answers: its answers may be old");
        });
        if let Some(id) = &self.client_id {
            builder = builder.client_id(id).map_err(Failure::usage)?;
        }
        if self.credentials.plaintext_credentials {
            builder = builder.allow_plaintext_credentials();
        }
        let with_tls = self.tls || self.tls_ca.is_some() || self.tls_cert.is_some();
        Ok(if with_tls { builder.tls(self.tls_options()?) } else { builder })
    }

    fn tls_options(&self) -> Result<TlsOptions, Failure> {
        let mut options = TlsOptions::default();
        if let Some(path) = &self.tls_ca {
            options = options.ca_pem(read(path)?);
        }
        // The command line accepts either both files or none.
        if let (Some(certificate), Some(key)) = (&self.tls_cert, &self.tls_key) {
            options = options.identity_pem(read(certificate)?, read(key)?);
        }
        Ok(options)
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|source| Failure::ReadFile { path: path.to_owned(), source })
}
