// Writes the point on standard input with one of the two InfluxDB libraries. Arguments: the library, the server's URL.
const [library, url] = process.argv.slice(2)
const { measurement, tags, texts, time } = JSON.parse(require("node:fs").readFileSync(0, "utf8"))

const writers = {
  async "@influxdata/influxdb-client"() {
    const { InfluxDB, Point } = require(library)
    const point = new Point(measurement).timestamp(time)
    for (const [name, value] of Object.entries(tags)) point.tag(name, value)
    for (const [name, value] of Object.entries(texts)) point.stringField(name, value)
    point.floatField("float", 0.1).booleanField("flag", true)
    point.intField("signed", Number.MAX_SAFE_INTEGER).uintField("unsigned", "18446744073709551615")
    const writer = new InfluxDB({ url, token: "any" }).getWriteApi("any", "weather", "ns", { gzipThreshold: 0, maxRetries: 0 })
    writer.writePoint(point)
    await writer.close()
  },
  async influx() {
    const { InfluxDB } = require(library)
    const fields = { ...texts, float: 0.1, flag: true, signed: Number.MAX_SAFE_INTEGER }
    await new InfluxDB(`${url}/weather`).writePoints([{ measurement, tags, fields, timestamp: time }])
  },
}
writers[library]()
