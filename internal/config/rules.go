package config

import (
	"fmt"
	"slices"
	"strings"
)

// valuesByName returns the value that a broker property would have.
type valuesByName func(name string) value

func (get valuesByName) number(name string) int64 { n, _ := get(name).parsed.(int64); return n }

// retention returns log.retention.ms, which may be set in other units, or log.retention.bytes.
func (get valuesByName) retention(name string) int64 {
	for _, synonym := range brokerSynonyms[name] {
		if v := get(synonym); v.isSet {
			return inMilliseconds(synonym, v.parsed).(int64)
		}
	}
	return get.number(name)
}

// checkRules checks what Kafka demands of a broker's values together, or beyond their ranges. It holds at the start and for
// each change while the broker runs.
func checkRules(get valuesByName) error {
	refuse := func(name, format string, args ...any) error {
		return &Error{Key: name, Value: get(name).text, Text: name + fmt.Sprintf(format, args...)}
	}
	if get("log.roll.ms").isSet && get.number("log.roll.ms") < 1 {
		return refuse("log.roll.ms", " must be greater than or equal to 1")
	}
	if get.number("log.roll.jitter.ms") < 0 {
		return refuse("log.roll.jitter.ms", " must be greater than or equal to 0")
	}
	if get.retention("log.retention.ms") == 0 {
		return refuse("log.retention.ms", " must be unlimited (-1) or, greater than or equal to 1")
	}
	if threads := get.number("log.cleaner.threads"); threads < 1 || get.number("log.cleaner.dedupe.buffer.size")/threads <= 1<<20 {
		return refuse("log.cleaner.dedupe.buffer.size", " must be at least 1MB per cleaner thread.")
	}
	if get("log.diskless.enable").parsed == true && (get("remote.log.storage.system.enable").parsed != true || get("remote.log.storage.url").text == "") {
		return refuse("log.diskless.enable", " requires remote.log.storage.system.enable=true and remote.log.storage.url")
	}
	if upper := get.number(MaxReplicasKey); upper >= 0 && upper < get.number(MinReplicasKey) {
		return refuse(MaxReplicasKey, " must be unlimited (-1), or at least %s (%d)", MinReplicasKey, get.number(MinReplicasKey))
	}
	overrides := get("max.connections.per.ip.overrides").text
	if _, ok := parseOverrides(overrides); !ok {
		return &Error{Key: "max.connections.per.ip.overrides", Value: overrides, Reason: "expected comma-separated IP:count pairs; host names are not resolved"}
	}
	if get.number("max.connections.per.ip") == 0 && overrides == "" {
		return refuse("max.connections.per.ip", " can be set to zero only if max.connections.per.ip.overrides property is set.")
	}
	if err := checkGroupTimes(get, refuse); err != nil {
		return err
	}
	assignors, _ := get("group.consumer.assignors").parsed.([]string)
	for _, name := range assignors {
		if _, ok := ConsumerAssignors[name]; !ok {
			return refuse("group.consumer.assignors", ": unknown assignor %s. Use uniform or range; Java classes can't be loaded", name)
		}
	}
	tasks, _ := get("group.streams.assignors").parsed.([]string)
	for _, name := range tasks {
		if _, ok := streamsAssignors[name]; !ok {
			return refuse("group.streams.assignors", ": unknown assignor %s. Use sticky; Java classes can't be loaded", name)
		}
	}
	return checkCordoned(get)
}

// streamsAssignors are the names that the assignor for streams groups can be configured with.
var streamsAssignors = map[string]string{"sticky": "sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor": "sticky"}

// ConsumerAssignors are the assignors for consumer groups by the names that they can be configured with: their own, and those of Kafka's classes.
var ConsumerAssignors = map[string]string{
	"uniform": "uniform", "org.apache.kafka.coordinator.group.assignor.UniformAssignor": "uniform",
	"range": "range", "org.apache.kafka.coordinator.group.assignor.RangeAssignor": "range",
}

// checkGroupTimes checks the properties of groups that have bounds, which are properties themselves.
func checkGroupTimes(get valuesByName, refuse func(name, format string, args ...any) error) error {
	const atLeast, atMost = " must be greater than or equal to %s", " must be less than or equal to %s"
	for _, kind := range []string{"group.consumer.", "group.share.", "group.streams."} {
		for _, rest := range []string{"heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"} {
			name, least, most := kind+rest, kind+"min."+rest, kind+"max."+rest
			switch value := get.number(name); {
			case get.number(most) < get.number(least):
				return refuse(most, atLeast, least)
			case value < get.number(least):
				return refuse(name, atLeast, least)
			case value > get.number(most):
				return refuse(name, atMost, most)
			}
		}
		if beat, session := kind+"heartbeat.interval.ms", kind+"session.timeout.ms"; get.number(beat) >= get.number(session) {
			return refuse(beat, " must be less than %s", session)
		}
	}
	return nil
}

// checkCordoned checks that cordoned.log.dirs names directories of this broker, or all of them by *.
func checkCordoned(get valuesByName) error {
	cordoned, _ := get("cordoned.log.dirs").parsed.([]string)
	dirs, _ := get("log.dirs").parsed.([]string)
	if slices.Equal(cordoned, []string{"*"}) {
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(cordoned), func(dir string) bool { return slices.Contains(dirs, dir) })
	if len(missing) == 0 {
		return nil
	}
	v := get("cordoned.log.dirs")
	return &Error{Key: "cordoned.log.dirs", Value: v.text, Text: "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. " +
		"Missing entries : " + strings.Join(missing, ", ")}
}

// threadCounts are the numbers of threads that can be halved or doubled by one change.
var threadCounts = []string{
	"background.threads", "num.io.threads", "num.network.threads", "num.recovery.threads.per.data.dir", "num.replica.fetchers",
	"remote.log.manager.copier.thread.pool.size", "remote.log.manager.expiration.thread.pool.size",
	"remote.log.manager.follower.thread.pool.size", "remote.log.reader.threads",
}

// checkChange checks the new value of a property where Kafka has rules only for changes while the broker runs. now is the
// value that the property has, get returns the values that all would have.
func checkChange(name string, now int64, get valuesByName) error {
	next := get.number(name)
	reason := ""
	switch {
	case name == "max.connections" || name == "max.connection.creation.rate":
		if next == 0 {
			reason = fmt.Sprintf("Invalid %s 0", name)
		}
	case name == "log.cleaner.threads" && next < now/2:
		reason = fmt.Sprintf("Log cleaner threads cannot be reduced to less than half the current value %d", now)
	case name == "log.cleaner.threads" && next > now*2:
		reason = fmt.Sprintf("Log cleaner threads cannot be increased to more than double the current value %d", now)
	case slices.Contains(threadCounts, name):
		reason = threadCountReason(name, now, next)
	case strings.HasPrefix(name, "log.local.retention."):
		reason = localRetentionReason(name, next, get)
	case strings.HasPrefix(name, "log.remote.copy.lag."):
		reason = copyLagReason(name, next, get)
	}
	if reason == "" {
		return nil
	}
	return &Error{Key: name, Value: get(name).text, Text: reason}
}

func threadCountReason(name string, now, next int64) string {
	text := fmt.Sprintf("Dynamic thread count update validation failed for %s=%d, value should ", name, next)
	switch {
	case next < now/2:
		return text + fmt.Sprintf("be at least half the current value %d", now)
	case next > now*2:
		return text + fmt.Sprintf("not be greater than double the current value %d", now)
	}
	return ""
}

func localRetentionReason(name string, next int64, get valuesByName) string {
	whole := strings.Replace(name, "local.", "", 1)
	most := get.retention(whole)
	switch {
	case most == -1:
		return ""
	case next == -1:
		return invalid("-1", name, fmt.Sprintf("Value must not be -1 as %s value is set as %d.", whole, most))
	case next > most:
		return invalid(format(next), name, fmt.Sprintf("Value must not be more than %s property value: %d", whole, most))
	}
	return ""
}

func copyLagReason(name string, next int64, get valuesByName) string {
	local := strings.Replace(name, "remote.copy.lag", "local.retention", 1)
	most := get.number(local)
	if most == -2 {
		most = get.retention(strings.Replace(local, "local.", "", 1))
	}
	if most == -1 || next <= most {
		return ""
	}
	return invalid(format(next), name, fmt.Sprintf("Value must not exceed %s (effective value: %d)", local, most))
}
