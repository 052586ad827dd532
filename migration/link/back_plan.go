package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// backPlan is what a backRun has found in both clusters. Its objections prevent the copying of some topics.
type backPlan struct {
	findings
	beforeReturn findings // objections that prevent only the return
	// partial is set in a plan for the copying, which omits the losses, and what this cluster cannot report at the moment.
	partial   bool
	omitted   error         // why a partial plan lacks something of the source
	duration  time.Duration // of the planning
	counting  bool          // see copyback.Positions
	local     *localCluster
	brokers   []kmsg.MetadataResponseBroker // of the source
	topics    []*backTopic
	byName    map[string]*backTopic
	access    *access // nil if the link skips ACLs, or a partial plan lacks it
	groups    []*backGroup
	conflicts []string        // the groups that have committed at the source
	aging     map[string]bool // the source's groups that need backRun.renew
	// spanning lists the producers whose transactions have continued here since a live switch, and are still open at the source.
	spanning []int64
}

type backTopic struct {
	*controller.Topic
	there      *kmsg.MetadataResponseTopic // without partitions if the source lacks the topic
	configs    sourceConfigs               // nil unless it exists there, and has records since the switch
	unlisted   bool                        // the source has not returned the offsets of all partitions
	isOther    bool                        // the source's topic of that name has other records
	keepsLess  bool                        // the source would delete records that this cluster keeps
	partitions []*backPartition
}

type backPartition struct {
	topicPartition
	listed     bool // the source has returned start and end
	start, end int64
	here       localLog
	// shared is the partition's boundary at the switch. Below it, both clusters have the same offsets.
	shared    copying.Boundary
	mark      *copyback.Mark // nil before the first batch
	readers   []int64        // the groups' offsets, sorted
	positions []int64        // of readers, from the partition's leader; nil if unknown
}

// next returns the first offset that may have records to copy.
func (p *backPartition) next() int64 { return copyback.FirstUncopied(p.mark, p.shared, p.here.End) }

func (p *backPartition) remaining() int64 { return max(0, p.here.End-max(p.next(), p.here.Start)) }

// isWritten reports whether the partition has had records that the source lacked at the switch.
func (p *backPartition) isWritten() bool { return p.here.End > p.shared.End }

// isLost reports whether the source lacks records that it had at the switch, or has received since.
func (p *backPartition) isLost() bool {
	return p.end < p.shared.End || (p.mark != nil && (p.mark.Lost || p.end < p.mark.At))
}

// position returns an offset of the source, below which it has no record that is at or above an offset of this cluster.
func (p *backPartition) position(local int64) int64 {
	if local < p.shared.End {
		return local
	}
	at := p.shared.End
	if p.mark != nil {
		at = max(at, p.mark.Position(local))
	}
	if i, found := slices.BinarySearch(p.readers, local); found && p.positions != nil {
		at = max(at, p.positions[i])
	}
	return at
}

// translate returns the offset for a group at the source. A consumer whose offset is out of range may skip to the end.
func (p *backPartition) translate(local int64) int64 { return max(p.position(local), p.start) }

func (t *backTopic) exists() bool { return len(t.there.Partitions) > 0 }

func (t *backTopic) isWritten() bool {
	return slices.ContainsFunc(t.partitions, (*backPartition).isWritten)
}

func (t *backTopic) isUnfinished() bool {
	return slices.ContainsFunc(t.partitions, func(p *backPartition) bool { return p.remaining() > 0 })
}

// unfinished returns the partitions that have records to copy.
func (p *backPlan) unfinished() (list []*backPartition) {
	for _, t := range p.topics {
		for _, part := range t.partitions {
			if part.remaining() > 0 {
				list = append(list, part)
			}
		}
	}
	return list
}

func (p *backPlan) remaining() (offsets int64) {
	for _, part := range p.unfinished() {
		offsets += part.remaining()
	}
	return offsets
}

// returnErr returns all objections, or nil.
func (p *backPlan) returnErr() error {
	return (&findings{objections: slices.Concat(p.objections, p.beforeReturn.objections)}).err()
}

// tolerate drops an error of this cluster from a partial plan. The next one has the missing part, and health reports the cause.
func (p *backPlan) tolerate(err error) error {
	if p.partial {
		return nil
	}
	return err
}

// omit keeps an error of the source from failing a partial plan, so that it holds up only the topics that it concerns.
func (p *backPlan) omit(err error) error {
	if !p.partial {
		return err
	}
	p.omitted = errors.Join(p.omitted, err)
	return nil
}

// topicChanges describes what the link creates at the source.
func (p *backPlan) topicChanges() (out []string) {
	var created, extended []string
	for _, t := range p.topics {
		if !t.exists() {
			created = append(created, t.Name)
		} else if len(t.there.Partitions) < len(t.Partitions) {
			extended = append(extended, t.Name)
		}
	}
	if len(created) > 0 {
		out = append(out, "these topics are created there: "+listOf(created))
	}
	if len(extended) > 0 {
		out = append(out, "these topics get more partitions there: "+listOf(extended))
	}
	return out
}

// plan changes neither cluster. Its error is transient, unlike its objections.
func (b *backRun) plan(ctx context.Context) (*backPlan, error) {
	began := b.now()
	local, err := b.readLocal(ctx, true)
	if err == nil && isGoingBack(&b.link) {
		err = local.checkFinal()
	}
	if err != nil {
		return nil, err
	}
	p := &backPlan{local: local, byName: map[string]*backTopic{}}
	err = p.run(ctx, b.planTopicsBack, b.planMarks, b.planOffsets, b.planConfigs, b.planTransactions, b.planReaders, b.planPositions, b.planLosses, b.planGroups,
		b.planOwners, b.planAccess)
	if err != nil {
		return nil, err
	}
	late, err := b.findLateWrites(ctx, b.switched, b.isCopying() && !isGoingBack(&b.link))
	if late != "" {
		p.beforeReturn.object(fmt.Errorf("the source has late writes in %s, which groups would skip there: stop their producers, and run `streambus link save %s`", late, b.link.Name))
	}
	err = p.objectIfStopped(err)
	if err != nil && p.returnErr() == nil {
		return nil, err
	}
	p.duration = b.now().Sub(began)
	return p, nil
}

// planCopy returns a partial plan.
func (b *backRun) planCopy(ctx context.Context) (*backPlan, error) {
	local, _ := b.readLocal(ctx, true) // see tolerate
	p := &backPlan{local: local, byName: map[string]*backTopic{}, partial: true}
	err := p.run(ctx, b.planTopicsBack, b.planMarks, b.planOffsets, b.planConfigs, b.planTransactions, b.planReaders, b.planPositions, b.planGroups, b.planOwners, b.planAccess)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (p *backPlan) run(ctx context.Context, steps ...func(context.Context, *backPlan) error) error {
	for _, step := range steps {
		err := p.objectIfStopped(step(ctx, p))
		if err != nil {
			return err
		}
	}
	return nil
}

// objectIfStopped turns an error that is marked as stopped into an objection, and returns any other.
func (p *backPlan) objectIfStopped(err error) error {
	if !copying.IsStopped(err) {
		return err
	}
	p.object(err)
	return nil
}

func (b *backRun) planTopicsBack(ctx context.Context, p *backPlan) error {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{}
	for _, t := range copyback.Topics(p.local.image) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &t.Name})
	}
	m, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	if err := b.checkCluster(textOf(m.ClusterID)); err != nil {
		return err
	}
	if len(m.Topics) != len(req.Topics) {
		return errors.New("the source's metadata lacks topics")
	}
	p.brokers = m.Brokers
	for i := range m.Topics {
		there := &m.Topics[i]
		t, ok := p.local.image.Topic(textOf(there.Topic))
		if !ok {
			return errors.New("the source's metadata has other topics")
		}
		if there.ErrorCode != 0 && there.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num {
			if err := p.objectIfStopped(b.sourceError(there.ErrorCode, "Read --operation Write", "--topic "+t.Name)); err != nil {
				return wrapError(t.Name, err)
			}
			continue
		}
		p.byName[t.Name] = b.planTopic(p, t, there)
		p.topics = append(p.topics, p.byName[t.Name])
	}
	return nil
}

func (b *backRun) planTopic(p *backPlan, t *controller.Topic, there *kmsg.MetadataResponseTopic) *backTopic {
	topic := &backTopic{Topic: t, there: there}
	for i := range int32(len(t.Partitions)) {
		at := topicPartition{Topic: t.Name, Partition: i}
		part := &backPartition{topicPartition: at, here: p.local.logs[at]}
		if there.TopicID == t.ID {
			part.shared = b.switched.sharedBoundary(t.ID, i)
		}
		topic.partitions = append(topic.partitions, part)
	}
	return topic
}

func (b *backRun) planMarks(ctx context.Context, p *backPlan) error {
	marks, err := b.marksOf(ctx, p.local.image)
	for _, t := range p.topics {
		if b.copyOf(t) == nil {
			continue
		}
		for _, part := range t.partitions {
			part.mark = marks[part.topicPartition]
		}
	}
	return p.tolerate(err)
}

// planOffsets reads the ends of the source's logs, and checks that they have what the copy builds on.
func (b *backRun) planOffsets(ctx context.Context, p *backPlan) error {
	var list []topicPartition
	for _, t := range p.topics {
		for _, there := range t.there.Partitions {
			if there.Leader >= 0 {
				list = append(list, topicPartition{Topic: t.Name, Partition: there.Partition})
			}
		}
	}
	starts, startsErr := b.offsetsAt(ctx, list, partition.EarliestTimestamp)
	ends, endsErr := b.offsetsAt(ctx, list, partition.LatestTimestamp)
	var wider, unlisted []string
	for _, t := range p.topics {
		if len(t.there.Partitions) > len(t.partitions) {
			wider = append(wider, t.Name)
		}
		for i := range int32(len(t.there.Partitions)) {
			at := topicPartition{Topic: t.Name, Partition: i}
			start, hasStart := starts[at]
			end, hasEnd := ends[at]
			if !hasStart || !hasEnd {
				t.unlisted = true
				unlisted = append(unlisted, at.String())
				continue
			}
			t.isOther = t.isOther || (end > start && t.there.TopicID != t.ID && b.copyOf(t) == nil)
			if part := p.partition(at); part != nil {
				part.listed, part.start, part.end = true, start, end
			}
		}
	}
	if len(wider) > 0 {
		p.note("warning: these topics have more partitions at the source, so their keys will go to other partitions: %s", listOf(wider))
	}
	err := b.checkLogs(ctx, p)
	if err != nil || len(unlisted) == 0 {
		return err
	}
	return p.omit(errors.Join(fmt.Errorf("these partitions are not available at the source: %s", listOf(unlisted)), cmp.Or(startsErr, endsErr)))
}

// offsetsAt is listOffsetsOf by partition.
func (s *source) offsetsAt(ctx context.Context, list []topicPartition, timestamp int64) (map[topicPartition]int64, error) {
	listed, err := s.listOffsetsOf(ctx, list, timestamp)
	offsets := make(map[topicPartition]int64, len(listed))
	for _, o := range listed {
		offsets[o.topicPartition] = o.Offset
	}
	return offsets, err
}

// checkLogs objects to the source's logs on which the copy cannot build.
func (b *backRun) checkLogs(ctx context.Context, p *backPlan) error {
	if slices.ContainsFunc(p.topics, func(t *backTopic) bool { return t.isOther }) {
		b.CatchUp(ctx)
		if b.isOutdated() { // the records may be copies, to a topic that another run has just recorded
			return kafkaproto.ErrInvalidUpdateVersion
		}
	}
	for _, t := range p.topics {
		if t.isOther {
			p.object(fmt.Errorf("the source has another topic %s, with other records: delete the one that you no longer need", t.Name))
		}
		for _, part := range t.partitions {
			if !part.listed || !part.isLost() {
				continue
			}
			part.listed = false // so that its groups keep their offsets
			err := fmt.Errorf("the source has lost records of %s: %s", part, copyback.CopyWholeTopic)
			if p.partial {
				p.object(err)
			} else { // the other partitions can be copied
				p.beforeReturn.object(err)
			}
		}
	}
	return nil
}

// planTransactions finds the open transactions at the source, behind which its consumers would not see the copied records.
func (b *backRun) planTransactions(ctx context.Context, p *backPlan) error {
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, t := range p.topics {
		row := kmsg.DescribeProducersRequestTopic{Topic: t.Name}
		for _, part := range t.partitions {
			if part.listed && part.isWritten() && (!p.partial || len(part.shared.Open) > 0) {
				row.Partitions = append(row.Partitions, part.Partition)
			}
		}
		if len(row.Partitions) > 0 {
			req.Topics = append(req.Topics, row)
		}
	}
	if len(req.Topics) == 0 {
		return nil
	}
	resp, err := req.RequestWith(ctx, b.source)
	if resp == nil {
		return p.omit(err)
	}
	for _, row := range resp.Topics {
		for _, got := range row.Partitions {
			t := p.byName[row.Topic]
			if t == nil || got.Partition < 0 || int(got.Partition) >= len(t.partitions) {
				return errors.New("the source has described other partitions")
			}
			err = errors.Join(err, b.sourceError(got.ErrorCode, "Read", "--topic "+t.Name))
			for _, producer := range got.ActiveProducers {
				b.planTransaction(p, t, t.partitions[got.Partition], copying.OpenTransaction{Producer: producer.ProducerID, First: producer.CurrentTxnStartOffset})
			}
		}
	}
	return p.omit(err)
}

func (b *backRun) planTransaction(p *backPlan, t *backTopic, part *backPartition, open copying.OpenTransaction) {
	direct := slices.ContainsFunc(b.switched.boundaryOf(t.there.TopicID, part.Partition).Open, func(o copying.OpenTransaction) bool { return o.Producer == open.Producer })
	switch {
	case open.First < 0:
	case open.First < part.shared.End && !direct:
		p.spanning = append(p.spanning, open.Producer)
	default:
		p.beforeReturn.object(fmt.Errorf("producer %d has an open transaction in %s at the source: end it, or wait for its timeout", open.Producer, part.topicPartition))
	}
}

// abortSpanning aborts the source's half of the transactions that spanned a live switch. Their producers have ended them here.
func (b *backRun) abortSpanning(ctx context.Context, p *backPlan, dryRun bool) error {
	if len(p.spanning) == 0 {
		return nil
	}
	producers := sortedSet(p.spanning)
	list, err := listTransactions(ctx, b.source, producers)
	if err == nil && len(list) < len(producers) {
		return b.denied("Write", "--transactional-id '*'")
	}
	for _, txn := range list {
		if txn.TransactionState != ongoing || dryRun {
			continue
		}
		code, fenceErr := fence(ctx, b.source, txn.TransactionalID)
		if code == kafkaproto.ErrTransactionalIDAuthorizationFailed.Num {
			return b.denied("Write", "--transactional-id "+txn.TransactionalID)
		}
		err = errors.Join(err, fenceErr)
	}
	if err != nil || dryRun {
		return err
	}
	return errors.New("the source is aborting its part of the transactions that spanned the switch")
}

// rehearse adds the objections that only the steps themselves would meet, above all missing ACLs.
func (b *backRun) rehearse(ctx context.Context, p *backPlan) (errs error) {
	var unwritable []string
	for _, t := range p.topics {
		need := func(operation kmsg.ACLOperation, name string) {
			if lacks(t.there.AuthorizedOperations, operation) {
				p.object(b.denied(name, "--topic "+t.Name))
			}
		}
		need(kmsg.ACLOperationRead, "Read")
		need(kmsg.ACLOperationDescribeConfigs, "DescribeConfigs")
		if t.isWritten() {
			need(kmsg.ACLOperationWrite, "Write")
		} else if lacks(t.there.AuthorizedOperations, kmsg.ACLOperationWrite) {
			unwritable = append(unwritable, t.Name)
		}
		configs := t.configs
		if !t.exists() && t.isWritten() {
			configs = createdConfigs(p.local.image, t.Name)
		}
		if len(b.relaxations(p, t.Name, configs)) > 0 {
			need(kmsg.ACLOperationAlterConfigs, "AlterConfigs")
		}
	}
	if len(unwritable) > 0 {
		p.note("warning: the link may not write to these topics at the source, which have no new records yet: %s", listOf(unwritable))
	}
	for _, err := range []error{b.createTopics(ctx, p, true), b.extendTopics(ctx, p, true), b.abortSpanning(ctx, p, true), b.checkGroupACLs(ctx, p), b.checkRenewalACLs(ctx, p)} {
		errs = errors.Join(errs, p.objectIfStopped(err))
	}
	return errs
}
