package link

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// newBackCopier connects package copyback to this link.
func (s *source) newBackCopier() *copyback.Copier {
	return copyback.New(copyback.Options{
		Node: s.node(), Logger: s.Logger.With("link", s.opened.Name), DialLocal: s.DialLocal, Bandwidth: s.Bandwidth, Throttle: &s.traffic,
		Marks: s.exchangeMarks, CheckAccess: (&accessGate{source: s, turn: make(chan struct{}, 1)}).check,
		Metadata: s.metadata, ListOffsets: s.offsetsAt, SourceError: s.sourceError, Rejection: s.rejection,
		Broker: func(id int32) kmsg.Requestor { return s.client.Broker(int(id)) },
		Retrying: func(err error, attrs ...any) {
			if s.Retrying != nil {
				s.Retrying("link_back", err, append([]any{"link", s.opened.Name}, attrs...)...)
			}
		},
		Decode: func(l *controller.Link) copyback.Plan {
			if stored := storedOf(l).Progress; stored.Switch != nil {
				return copyPlan{s.node(), stored.Switch, cmp.Or(stored.Back, &backRecord{})}
			}
			return nil
		},
	})
}

// copyPlan implements copyback.Plan.
type copyPlan struct {
	node     copying.Node
	switched *switchRecord
	record   *backRecord
}

func (p copyPlan) IsCopying(image *controller.Image) bool { return p.record.copiesIn(image) }

func (p copyPlan) Target(image *controller.Image, t *controller.Topic) copyback.Target {
	copied, marks := p.record.Topics[t.ID.String()], marksTopicOf(image)
	if copied == nil || marks == nil || p.switched.Producer == nil {
		return copyback.Target{}
	}
	there, err := kafkaproto.ParseTopicID(copied.ID)
	if err != nil {
		return copyback.Target{}
	}
	target := copyback.Target{State: copyback.NotReady, Store: marks.ID, There: there, Producer: *p.switched.Producer}
	if copied.Ready && (copied.Policy == nil || *copied.Policy == p.node.TopicConfig(image, t.Name, "cleanup.policy")) {
		target.State = copyback.Ready
	}
	return target
}

func (p copyPlan) Boundary(topic kafkaproto.TopicID, partition int32) copying.Boundary {
	return p.switched.sharedBoundary(topic, partition)
}

func (p copyPlan) Inherited(topic kafkaproto.TopicID, partition int32) *copyback.Mark {
	return p.record.Topics[topic.String()].Inherited[partition]
}

// addBackReport adds the partitions to the node's report, if the link copies them.
func (r *runningLink) addBackReport(out *report) {
	var expiring []string
	for _, p := range r.back.Report() {
		out.Partitions = append(out.Partitions, partitionReport{LinkPartition: p.LinkPartition, Next: p.Next, Copied: p.Copied, CaughtUp: p.CaughtUp, Expiring: p.Expiring})
		if p.Expiring {
			expiring = append(expiring, p.Topic)
		}
	}
	if len(expiring) > 0 {
		out.Problems = append(out.Problems, fmt.Sprintf("retention will delete records that the source lacks, in %s: raise it, or remove the cause of the lag", listOf(expiring)))
	}
}
