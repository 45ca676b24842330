// Prints an array of two rows as MessagePack, and then two rows without an array.
const { encode } = require("@msgpack/msgpack")

const values = [
  [{ id: 1, name: "Zoë" }, { id: 2, name: null }],
  { time: new Date("2024-01-15T00:00:00.123Z"), photo: Uint8Array.of(0xff, 0xd8) },
  { 7: "seven", largest: 2n ** 64n - 1n, level: 0.1 },
]
process.stdout.write(Buffer.concat(values.map(value => encode(value, { useBigInt64: true }))))
