package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

type topicPartition struct {
	topic     string
	partition int32
}

func (p topicPartition) String() string {
	return fmt.Sprintf("%s-%d", operations.EscapeControl(p.topic), p.partition)
}

func (p topicPartition) compare(q topicPartition) int {
	return cmp.Or(strings.Compare(p.topic, q.topic), cmp.Compare(p.partition, q.partition))
}

func sortedPartitions[V any](m map[topicPartition]V) []topicPartition {
	return slices.SortedFunc(maps.Keys(m), topicPartition.compare)
}

// byTopic groups partitions as requests do.
func byTopic[V any](m map[topicPartition]V) map[string][]int32 {
	topics := map[string][]int32{}
	for _, p := range sortedPartitions(m) {
		topics[p.topic] = append(topics[p.topic], p.partition)
	}
	return topics
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func join[T any](list []T, separator string) string {
	parts := make([]string, len(list))
	for i, item := range list {
		parts[i] = fmt.Sprint(item)
	}
	return strings.Join(parts, separator)
}

// javaSplit splits as Java's String.split does: it drops trailing empty items, but returns one for an empty text.
func javaSplit(text, separator string) []string {
	items := strings.Split(text, separator)
	for text != "" && len(items) > 0 && items[len(items)-1] == "" {
		items = items[:len(items)-1]
	}
	return items
}

// topicSelections reads the values of --topic in the form TOPIC[:PARTITION,PARTITION].
func (r *optionReader) topicSelections() (selections []operations.PartitionSelection) {
	for _, text := range r.given.values["topic"] {
		if !strings.Contains(text, ":") {
			selections = append(selections, operations.PartitionSelection{Topic: text})
			continue
		}
		parts := javaSplit(text, ":")
		if len(parts) != 2 || strings.Trim(parts[1], ",") == "" {
			r.fail(usagef("Invalid topic arg '%s', expected topic name and partitions", text))
			return nil
		}
		selection := operations.PartitionSelection{Topic: parts[0]}
		for _, item := range javaSplit(parts[1], ",") {
			partition, err := strconv.ParseInt(item, 10, 32)
			if err != nil {
				r.fail(usagef("Invalid partition '%s' specified in topic arg '%s'", item, text))
			}
			selection.Partitions = append(selection.Partitions, int32(partition))
		}
		slices.Sort(selection.Partitions)
		selections = append(selections, selection)
	}
	return selections
}

// idList reads an option with comma-separated IDs.
func (g *given) idList(name string) ([]int32, error) {
	text, err := g.one(name, "")
	var list []int32
	for _, item := range splitList(text) {
		id, err := strconv.ParseInt(item, 10, 32)
		if err != nil {
			return nil, javaError{"java.lang.NumberFormatException", fmt.Sprintf("For input string: %q", item)}
		}
		list = append(list, int32(id))
	}
	return list, err
}

// offsetResult is a partition's part of a response.
type offsetResult struct {
	offset int64
	err    error
}

// errNoResult marks a partition until a response mentions it.
var errNoResult = errors.New("the response has no result for this partition")

// except returns the brokers of a list that are not in another one.
func except(list, others []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(others, id) })
}

// repeated returns the items that occur more than once.
func repeated[T comparable](list []T) (items []T) {
	seen := map[T]int{}
	for _, item := range list {
		if seen[item]++; seen[item] == 2 {
			items = append(items, item)
		}
	}
	return items
}
