//! The fields of the schema that the rows are for. They show which row is the header, and what its names mean.

use std::collections::{HashMap, HashSet};

#[derive(Debug)]
pub(super) struct FieldNames<'a> {
    exact: HashSet<&'a str>,
    /// `None` if several fields have that form.
    by_plain_form: HashMap<String, Option<&'a str>>,
}

impl<'a> FieldNames<'a> {
    pub(super) fn new(names: &'a [String]) -> Self {
        let mut by_plain_form = HashMap::new();
        for name in names {
            by_plain_form.entry(plain_form(name)).and_modify(|only| *only = None).or_insert(Some(name.as_str()));
        }
        Self { exact: names.iter().map(String::as_str).collect(), by_plain_form }
    }

    /// The one field that a column can mean: `Order ID` is `order_id`.
    pub(super) fn find(&self, column: &str) -> Option<&'a str> {
        self.exact.get(column).copied().or_else(|| *self.by_plain_form.get(&plain_form(column))?)
    }
}

fn plain_form(name: &str) -> String {
    name.to_lowercase().replace([' ', '_', '-'], "")
}

#[cfg(test)]
mod tests {
    use crate::testing::texts;
    use crate::{CsvOptions, Layout, Options};

    #[test]
    fn a_header_is_found_below_titles_and_in_any_case() {
        let field_names = ["order_id", "customer"].map(str::to_owned).into();
        let options = Options::new(Layout::Csv(CsvOptions { field_names, ..CsvOptions::default() }));
        for above in
            ["", "Customer\n\n", "Customer,Acme\n", "Orders of 2026,\n", "# Exported by Ada, on 14 March, at noon\n"]
        {
            let rows = texts(&options, format!("{above}Order ID,CUSTOMER\n7,Bo\n"));
            assert_eq!(rows, [r#"{"order_id":7,"customer":"Bo"}"#], "{above}");
        }
        for above in ["order_id,name\n7,Bo\n", "order_id,name\n7,\n8,\n", "Customer,Acme\nRegion,West\n"] {
            let rows = texts(&options, format!("{above}order_id,customer\n9,Cy\n"));
            assert!(matches!(&rows[..], [only] if only.contains("two rows look like the header")), "{rows:?}");
        }
        assert_eq!(texts(&options, "Customer,customer\nAl,Bo\n"), [r#"{"Customer":"Al","customer":"Bo"}"#]);
    }
}
