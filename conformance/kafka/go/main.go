// Three Go clients write the records of test_exchange.py, or print those of a topic.
//
// Arguments: CLIENT ADDRESS write CODEC | read COUNT
package main

import (
	"encoding/json"
	"log"
	"os"
	"strconv"
	"strings"
)

const topic = "exchange"

type header struct{ name, value string }

type record struct {
	key, value []byte
	headers    []header
}

var records = []record{
	{[]byte("key"), []byte(strings.Repeat("value ", 50)), []header{{"a", "1"}, {"a", "2"}}},
	{nil, []byte("no key"), nil},
	{[]byte("no value"), nil, nil},
}

type client struct {
	write func(address, codec string)
	read  func(address string, count int)
}

var clients = map[string]client{
	"franz-go": {writeByFranz, readByFranz},
	"sarama":   {writeBySarama, readBySarama},
	"kafka-go": {writeByKafkaGo, readByKafkaGo},
}

func main() {
	chosen, address, mode, argument := clients[os.Args[1]], os.Args[2], os.Args[3], os.Args[4]
	if mode == "write" {
		chosen.write(address, argument)
	} else {
		chosen.read(address, must(strconv.Atoi(argument)))
	}
}

func show(it record) {
	text := func(bytes []byte) any {
		if bytes == nil {
			return nil
		}
		return string(bytes)
	}
	headers := [][]string{}
	for _, each := range it.headers {
		headers = append(headers, []string{each.name, each.value})
	}
	check(json.NewEncoder(os.Stdout).Encode([]any{text(it.key), text(it.value), headers}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
