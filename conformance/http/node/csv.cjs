// Prints the rows on standard input as CSV. Arguments: the library, and `all` to quote every field.
const [library, quoting] = process.argv.slice(2)
const rows = JSON.parse(require("node:fs").readFileSync(0, "utf8"))
const all = quoting === "all"

const writers = {
  papaparse: () => require("papaparse").unparse(rows, { quotes: all }),
  "csv-stringify": () => require("csv-stringify/sync").stringify(rows, { header: true, quoted: all }),
}
process.stdout.write(writers[library]())
