//! Users in PostgreSQL. A query of the operator returns their verifiers.

mod connector;

use std::fmt;
use std::pin::pin;

use futures_util::{StreamExt, TryStreamExt};
use liftbridge_auth::{Found, Identity, Password, Source, StoreAnswer, StoreError, UserStore};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::config::SqlConfig;
use crate::remote;
use connector::{Connection, Connector};

const CONNECTIONS_MAX: usize = 2;

pub(crate) struct SqlStore {
    connector: Connector,
    query: String,
    turns: Semaphore,
    idle: Mutex<Vec<Connection>>,
}

/// A row of the query.
#[derive(PartialEq)]
struct User {
    verifiers: Option<String>,
    /// `None` if the query has one column.
    name: Option<String>,
}

impl SqlStore {
    pub(crate) fn open(config: &SqlConfig) -> Result<Self, StoreError> {
        if !config.query.contains("$1") || config.query.contains("'$1'") {
            let expected = "`auth.sql.query` needs `$1` for the user's name, without quotes, as in `SELECT verifier \
                            FROM users WHERE name = $1`";
            return Err(StoreError(expected.to_owned()));
        }
        let (connector, query) = (Connector::new(config)?, config.query.clone());
        Ok(Self { connector, query, turns: Semaphore::new(CONNECTIONS_MAX), idle: Mutex::default() })
    }

    /// A connection returns to the idle ones only after a complete answer.
    async fn ask(&self, name: &str) -> Result<Found, String> {
        let _turn = self.turns.acquire().await;
        let idle = self.idle.lock().pop();
        // The database may have closed an idle connection, so a new one gets a second try.
        if let Some(connection) = idle
            && let Ok(found) = self.look_up(&connection, name).await
        {
            self.idle.lock().push(connection);
            return Ok(found);
        }
        let connection = self.connector.connect().await?;
        let found = self.look_up(&connection, name).await?;
        self.idle.lock().push(connection);
        Ok(found)
    }

    async fn look_up(&self, connection: &Connection, name: &str) -> Result<Found, String> {
        let Some(user) = self.user(connection, name).await? else { return Ok(Found::Unknown) };
        // Rules compare names exactly. If the query does not, a second spelling would escape a deny rule.
        if user.name.is_none() {
            for other in other_spellings(name) {
                if self.user(connection, &other).await?.as_ref() == Some(&user) {
                    return Err("`auth.sql.query` ignores case or spaces in names: add the stored name as its second \
                                column"
                        .to_owned());
                }
            }
        }
        let reason = match user.verifiers.map(|text| text.parse()) {
            _ if user.name.is_some_and(|stored| stored != name) => {
                "the database spells the name differently".to_owned()
            }
            None => "the verifier is NULL".to_owned(),
            Some(Ok(verifiers)) => return Ok(Found::Verifiers(verifiers)),
            Some(Err(error)) => error.to_string(),
        };
        // The client gets the answer for a wrong password, so only the log tells that the user exists.
        tracing::warn!("SQL user {name:?} cannot log in: {reason}");
        Ok(Found::Refused)
    }

    async fn user(&self, connection: &Connection, name: &str) -> Result<Option<User>, String> {
        let failed = |error: tokio_postgres::Error| {
            // The details of an error can show the values of a row.
            let reason = error.as_db_error().map_or_else(|| remote::cause(&error), |error| error.message().to_owned());
            format!("`auth.sql.query` failed: {reason}")
        };
        let rows = connection.client.query_typed_raw(&self.query, [(name, Type::TEXT)]).await.map_err(failed)?;
        let rows: Vec<Row> = pin!(rows).take(2).try_collect().await.map_err(failed)?;
        let row = match rows.as_slice() {
            [] => return Ok(None),
            [row] => row,
            _ => return Err("`auth.sql.query` returns several rows for one name: make the names unique".to_owned()),
        };
        let columns = || "`auth.sql.query` must return the verifier as text, and at most the name after it".to_owned();
        let name = match row.len() {
            1 => None,
            2 => Some(row.try_get(1).map_err(|_| columns())?),
            _ => return Err(columns()),
        };
        Ok(Some(User { verifiers: row.try_get(0).map_err(|_| columns())?, name }))
    }
}

/// Names that a query which ignores case or spaces takes for this one.
fn other_spellings(name: &str) -> impl Iterator<Item = String> {
    let (upper, lower) = (name.to_uppercase(), name.to_lowercase());
    [if lower == name { upper } else { lower }, format!("{name} ")].into_iter().filter(move |other| other != name)
}

impl UserStore for SqlStore {
    fn source(&self) -> Source {
        Source::Sql
    }

    fn find<'a>(&'a self, name: &'a str, _password: Option<&'a Password>) -> StoreAnswer<'a, Found> {
        Box::pin(async move {
            if Identity::check_user_name(name).is_err() {
                return Ok(Found::Unknown);
            }
            remote::in_time("the database of `auth.sql.url`", self.ask(name)).await
        })
    }
}

impl fmt::Debug for SqlStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlStore").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
