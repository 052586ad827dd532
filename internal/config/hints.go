package config

// Hints follow Kafka's text of an error, so that every client shows them and a search for that text still matches. A mistake that has no
// specific hint gets exactly Kafka's text.

import (
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/text/spelling"
)

// NameHint returns a sentence about the property that an unknown name of a scope probably stands for, or "" if there is none.
func NameHint(scope Scope, name string) string {
	if _, known := lookup(scope, name); known {
		return ""
	}
	if hint := otherScopeHint(scope, name); hint != "" {
		return hint
	}
	normalized := strings.NewReplacer("_", ".", "-", ".").Replace(strings.ToLower(name))
	near := spelling.Nearest(normalized, func(yield func(string) bool) {
		for _, rows := range [][]Key{table, groupRows, clientMetricsRows} {
			for i := range rows {
				if rows[i].Scope == scope && !yield(rows[i].Name) {
					return
				}
			}
		}
	})
	if near = cmp.Or(near, nameInMilliseconds(scope, normalized)); near != "" {
		return "did you mean " + near + "?"
	}
	return ""
}

// nameInMilliseconds returns the property that a name with another unit or none stands for, such as retention.ms for retention.days.
func nameInMilliseconds(scope Scope, name string) string {
	for _, unit := range []string{".seconds", ".minutes", ".hours", ".days"} {
		name = strings.TrimSuffix(name, unit)
	}
	if k, ok := lookup(scope, name+".ms"); ok {
		return k.Name
	}
	return ""
}

// notTopicConfigs are the names that are often mistaken for topic properties, although neither topics nor brokers have them.
var notTopicConfigs = map[string]string{
	"partitions":                 "the number of partitions is not a config, but a separate option",
	"num.partitions":             "the number of partitions is not a config, but a separate option",
	"replication.factor":         "the replication factor is not a config, but a separate option",
	"default.replication.factor": "the replication factor is not a config, but a separate option",
	"max.request.size":           "it is a producer property; the topic's limit is max.message.bytes",
	"acks":                       "it is a producer property",
	"auto.offset.reset":          "it is a consumer property",
}

func otherScopeHint(scope Scope, name string) string {
	switch scope {
	case TopicScope:
		if hint := notTopicConfigs[name]; hint != "" {
			return hint
		}
		if i := slices.IndexFunc(topicRows, func(k Key) bool { return slices.Contains(k.Synonyms, name) }); i >= 0 {
			return "it is a broker property; on a topic, set " + topicRows[i].Name
		}
		if _, ok := Lookup(name); ok {
			return "it is a broker property, which a topic cannot override"
		}
	case BrokerScope:
		if synonyms := topicSynonyms[name]; len(synonyms) > 0 {
			return "it is a topic property; on a broker, set " + synonyms[0]
		}
		if _, ok := LookupTopic(name); ok {
			return "it is a topic property"
		}
	case GroupScope:
		if _, ok := LookupGroup(strings.TrimPrefix(name, "group.")); ok {
			return "it is a broker property; on a group, set " + strings.TrimPrefix(name, "group.")
		}
	}
	return ""
}

// readOnlyHint names the dynamic synonym of a property that needs a restart, such as log.retention.ms for log.retention.hours.
func readOnlyHint(name string) string {
	if synonyms := brokerSynonyms[name]; len(synonyms) > 0 && !readOnly(synonyms[0]) {
		return "set " + synonyms[0] + " instead of " + name
	}
	return ""
}

func withHint(text, hint string) string {
	if hint == "" {
		return text
	}
	return text + "; " + hint
}

// quantity matches a number with a unit, such as 7d or 1.5 GB.
var quantity = regexp.MustCompile(`^(\d{1,15}(?:\.\d{1,6})?) ?([a-zA-Z]{1,12})$`)

const day = 24 * time.Hour

var timeUnits = map[string]time.Duration{
	"ms": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second, "m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour, "d": day, "day": day, "w": 7 * day, "week": 7 * day,
}

var unitNames = map[time.Duration]string{time.Millisecond: "milliseconds", time.Second: "seconds", time.Minute: "minutes", time.Hour: "hours"}

// unitHint converts a duration or a size with a unit to the plain number that an integer property takes.
func unitHint(k *Key, text string) string {
	match := quantity.FindStringSubmatch(strings.TrimSpace(text))
	if match == nil || (k.Type != Int && k.Type != Long) {
		return ""
	}
	number := match[1]
	unit := strings.ToLower(match[2])
	words := strings.Split(k.Name, ".")
	switch {
	case slices.Contains([]string{"ms", "seconds", "secs", "minutes", "hours"}, words[len(words)-1]):
		own := unitOf(k.Name)
		given := cmp.Or(timeUnits[unit], timeUnits[strings.TrimSuffix(unit, "s")])
		hint := "write a number of " + unitNames[own] + " without a unit"
		if n := scaled(number, int64(given), int64(own)); given != 0 && n != "" {
			hint += fmt.Sprintf(": %s is %s", match[0], n)
		}
		return hint
	case slices.Contains(words, "bytes"):
		return "write a number of bytes without a unit" + sizeExamples(number, unit)
	}
	return ""
}

// sizeExamples gives both meanings of a unit such as GB.
func sizeExamples(number, unit string) string {
	power := strings.IndexByte("kmgt", unit[0]) + 1
	if power == 0 || !slices.Contains([]string{"", "b", "i", "ib"}, unit[1:]) {
		return ""
	}
	prefix := strings.ToUpper(unit[:1])
	var examples []string
	if n := scaled(number, []int64{1e3, 1e6, 1e9, 1e12}[power-1], 1); n != "" && !strings.Contains(unit, "i") {
		examples = append(examples, fmt.Sprintf("%s %sB is %s", number, prefix, n))
	}
	if n := scaled(number, 1<<(10*power), 1); n != "" {
		examples = append(examples, fmt.Sprintf("%s %siB is %s", number, prefix, n))
	}
	if len(examples) == 0 {
		return ""
	}
	return ": " + strings.Join(examples, ", and ")
}

// scaled returns number*multiplier/divisor, or "" if that is no 64-bit integer.
func scaled(number string, multiplier, divisor int64) string {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return ""
	}
	r.Mul(r, big.NewRat(multiplier, divisor))
	if !r.IsInt() || !r.Num().IsInt64() {
		return ""
	}
	return r.Num().String()
}
