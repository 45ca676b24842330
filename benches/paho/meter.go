// This file counts deliveries, time and the resources of processes. Only this program knows when its clients are
// connected, so it also measures the server.

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

// The fields of /proc/PID/stat, with the numbers that proc(5) gives them.
const (
	firstFieldAfterName = 3
	userTicksField      = 14
	systemTicksField    = 15
)

const ticksPerSecond = 100

// report is what a step prints. benches/src/mqtt/paho.rs describes the fields.
type report struct {
	Clients        int     `json:"clients"`
	Published      int64   `json:"published"`
	PublishSeconds float64 `json:"publish_seconds"`
	Delivered      int64   `json:"delivered"`
	Seconds        float64 `json:"seconds"`
	ServerSeconds  float64 `json:"server_seconds"`
	ClientSeconds  float64 `json:"client_seconds"`
	ResidentKiB    int     `json:"resident_kib"`
}

var programStart = time.Now()

// arrivals counts the messages of all subscribers.
type arrivals struct {
	count atomic.Int64
	// In nanoseconds since programStart.
	latest atomic.Int64
}

func (arrived *arrivals) note(_ mqtt.Client, message mqtt.Message) {
	if size := len(message.Payload()); size != payloadBytes {
		check(fmt.Errorf("a message has %d bytes instead of %d", size, payloadBytes))
	}
	arrived.latest.Store(int64(time.Since(programStart)))
	arrived.count.Add(1)
}

func (arrived *arrivals) last() time.Time {
	return programStart.Add(time.Duration(arrived.latest.Load()))
}

// await returns when all messages have arrived, or when a message is followed by this much silence.
func (arrived *arrivals) await(expected int64, silence time.Duration) {
	for arrived.count.Load() < expected && (arrived.count.Load() == 0 || time.Since(arrived.last()) < silence) {
		time.Sleep(5 * time.Millisecond)
	}
}

// usage includes the threads of a process that have ended.
type usage struct {
	ticks       int
	residentKiB int
}

func usageOf(process int) usage {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", process))
	check(err)
	// The program's name is in brackets, and may contain spaces.
	stat := string(content)
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
	field := func(number int) int {
		value, err := strconv.Atoi(fields[number-firstFieldAfterName])
		check(err)
		return value
	}
	// The memory in stat is only an estimate.
	memory, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", process))
	check(err)
	residentPages, err := strconv.Atoi(strings.Fields(string(memory))[1])
	check(err)
	return usage{
		ticks:       field(userTicksField) + field(systemTicksField),
		residentKiB: residentPages * os.Getpagesize() / 1024,
	}
}

// meter holds the values at the start of the measured time.
type meter struct {
	server usage
	client usage
	begun  time.Time
}

func startMeter() meter {
	return meter{server: usageOf(*serverProcess), client: usageOf(os.Getpid()), begun: time.Now()}
}

func (start meter) report() report {
	server := usageOf(*serverProcess)
	return report{
		Clients:       *clientCount,
		Published:     published.Load(),
		Seconds:       time.Since(start.begun).Seconds(),
		ServerSeconds: float64(server.ticks-start.server.ticks) / ticksPerSecond,
		ClientSeconds: float64(usageOf(os.Getpid()).ticks-start.client.ticks) / ticksPerSecond,
		ResidentKiB:   server.residentKiB,
	}
}

// reportWith ends the time at the last delivery, so the wait for dropped messages does not count.
func (start meter) reportWith(arrived *arrivals) report {
	result := start.report()
	result.Delivered = arrived.count.Load()
	result.Seconds = arrived.last().Sub(start.begun).Seconds()
	return result
}
