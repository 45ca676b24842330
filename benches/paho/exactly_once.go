// This file has the step that makes the server save a large session.

package main

import (
	"fmt"
	"strings"
)

const (
	willBytes   = 60_000
	filterBytes = 200
)

// exactlyOnce lets a persistent session publish to itself with QoS 2, one message at a time.
func exactlyOnce() report {
	var arrived arrivals
	settings := options("session", 0).SetCleanSession(false).SetDefaultPublishHandler(arrived.note)
	client := connect(settings.SetBinaryWill("will", pool[:willBytes], 1, false))
	subscribe(client, "own", 2)
	for number := 1; number < *filterCount; number++ {
		subscribe(client, fmt.Sprint(number, "/", strings.Repeat("x", filterBytes)), 2)
	}
	meter := startMeter()
	sender := publisher{client: client, qos: 2, window: 1}
	for range *messages {
		sender.publish("own")
	}
	sender.flush()
	arrived.await(published.Load(), silenceMax)
	result := meter.report()
	client.Disconnect(disconnectMilliseconds)
	return result
}
