// Paho's Go client receives its own messages in their order, at each QoS. Its argument is the URL of a server.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

const count = 200

func await(token mqtt.Token) {
	if token.Wait(); token.Error() != nil {
		log.Fatal(token.Error())
	}
}

func exchange(client mqtt.Client, qos byte) {
	topic := fmt.Sprintf("go/%d", qos)
	received := make(chan mqtt.Message, count)
	await(client.Subscribe(topic, qos, func(_ mqtt.Client, message mqtt.Message) { received <- message }))
	var tokens []mqtt.Token
	for number := range count {
		tokens = append(tokens, client.Publish(topic, qos, false, strconv.Itoa(number)))
	}
	for number, token := range tokens {
		await(token)
		if message := <-received; string(message.Payload()) != strconv.Itoa(number) || message.Qos() != qos {
			log.Fatalf("expected %d at QoS %d, got %s at QoS %d", number, qos, message.Payload(), message.Qos())
		}
	}
}

func main() {
	options := mqtt.NewClientOptions().AddBroker(os.Args[1]).SetClientID("go").SetCleanSession(false)
	options.SetConnectionLostHandler(func(_ mqtt.Client, err error) { log.Fatal(err) })
	client := mqtt.NewClient(options)
	await(client.Connect())
	for qos := range byte(3) {
		exchange(client, qos)
	}
	client.Disconnect(1000)
}
