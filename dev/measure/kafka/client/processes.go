// The brokers' processes and threads, as Linux's /proc shows them.

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	processStat = "/proc/%d/stat"
	threadStat  = "/proc/%[1]d/task/%[1]d/stat"
	// Fields of these files, counted from the one after the name.
	state, userTicks, systemTicks = 0, 11, 12
	ticksPerSecond                = 100
)

func statFields(path string, id int) []string {
	stat, err := os.ReadFile(fmt.Sprintf(path, id))
	must(err)
	text := string(stat)
	return strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
}

func cpuSeconds(path string, ids []int) (seconds float64) {
	for _, id := range ids {
		for _, field := range statFields(path, id)[userTicks : systemTicks+1] {
			ticks, err := strconv.ParseFloat(field, 64)
			must(err)
			seconds += ticks / ticksPerSecond
		}
	}
	return seconds
}

// watch ends this program with the first broker, for which the clients would otherwise wait.
func watch(brokers []int) {
	for range time.Tick(time.Second) {
		for _, id := range brokers {
			if statFields(processStat, id)[state] == "Z" {
				must(fmt.Errorf("the broker with the process id %d has ended", id))
			}
		}
	}
}
