package partition

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// noteReliance is the key of a directory's relianceNote. Its value is "BROKER,...;only;TOPIC ID,...", or the same with "except".
const noteReliance = "streambus.unsynced"

// coversAll is a value of noteReliance that covers all topics and brokers, like any other that does not parse.
const coversAll = "*"

// relianceNote says in which topics a broker may let unsynced records count, and on which brokers it relies for them (adaptive.go). It
// lists no partitions, so it stays small and rarely changes. It is still exact where that matters: a broker that is down leaves all ISRs,
// and so the note, and no election waits for it afterwards. The zero value covers nothing.
type relianceNote struct {
	brokers []int32              // sorted
	topics  []kafkaproto.TopicID // sorted
	except  bool                 // the note covers all other topics instead
}

func (n *relianceNote) covers(topic kafkaproto.TopicID, isr []int32) bool {
	_, listed := slices.BinarySearchFunc(n.topics, topic, compareTopics)
	return listed != n.except && n.hasBrokers(isr)
}

func (n *relianceNote) hasBrokers(ids []int32) bool {
	return !slices.ContainsFunc(ids, func(id int32) bool { return !slices.Contains(n.brokers, id) })
}

func (n *relianceNote) addBrokers(ids []int32) {
	n.brokers = append(n.brokers, ids...)
	slices.Sort(n.brokers)
	n.brokers = slices.Compact(n.brokers)
}

func (n *relianceNote) equal(other relianceNote) bool {
	return n.except == other.except && slices.Equal(n.brokers, other.brokers) && slices.Equal(n.topics, other.topics)
}

func (n *relianceNote) String() string {
	if len(n.brokers) == 0 {
		return ""
	}
	brokers := make([]string, len(n.brokers))
	for i, id := range n.brokers {
		brokers[i] = strconv.Itoa(int(id))
	}
	mode := "only"
	if n.except {
		mode = "except"
	}
	return strings.Join(brokers, ",") + ";" + mode + ";" + formatTopicIDs(n.topics)
}

func parseRelianceNote(text string) (n relianceNote, ok bool) {
	parts := strings.Split(text, ";")
	if len(parts) != 3 || parts[1] != "only" && parts[1] != "except" {
		return n, false
	}
	for broker := range strings.SplitSeq(parts[0], ",") {
		id, err := strconv.ParseInt(broker, 10, 32)
		if err != nil {
			return n, false
		}
		n.brokers = append(n.brokers, int32(id))
	}
	n.except = parts[1] == "except"
	n.topics, ok = parseTopicIDs(parts[2])
	return n, ok && slices.IsSortedFunc(n.topics, compareTopics)
}

// UnsyncedBeforeCrash returns RegisterBroker.Unsynced for the registration after a crash. Elements of dirs may be nil.
func UnsyncedBeforeCrash(image *controller.Image, dirs ...*log.Directory) (u controller.Unsynced) {
	var all relianceNote
	for _, d := range dirs {
		if d == nil || d.Note(noteReliance) == "" {
			continue
		}
		n, ok := parseRelianceNote(d.Note(noteReliance))
		if !ok {
			n = relianceNote{except: true}
			for b := range image.Brokers() {
				n.brokers = append(n.brokers, b.ID)
			}
		}
		all.addBrokers(n.brokers)
		for t := range image.Topics() {
			if n.covers(t.ID, nil) {
				all.topics = append(all.topics, t.ID)
			}
		}
	}
	return controller.Unsynced{Topics: existingTopics(image, all.topics), Brokers: all.brokers}
}
