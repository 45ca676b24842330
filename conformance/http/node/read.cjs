// Reads messages and prints each as a line of JSON. Arguments: the library, the URL, the number of messages.
const [library, url, count] = process.argv.slice(2)
let missing = Number(count)

function take(message, connection) {
  console.log(JSON.stringify(message))
  if (--missing === 0) connection.close()
}

const readers = {
  ws() {
    const socket = new (require("ws"))(`${url.replace("http", "ws")}&credit=100`, "liftbridge.v1")
    socket.on("message", data => {
      const { messages } = JSON.parse(data)
      if (messages) socket.send(JSON.stringify({ credit: messages.length }))
      for (const message of messages ?? []) take(message, socket)
    })
  },
  eventsource() {
    const source = new (require("eventsource").EventSource)(url)
    source.onmessage = event => take(JSON.parse(event.data), source)
    source.onerror = error => { throw error }
  },
}
readers[library]()
