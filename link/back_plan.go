package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// backPlan is what a request of `link back` has found in both clusters.
type backPlan struct {
	findings
	local   *localCluster
	brokers []kmsg.MetadataResponseBroker // of the source
	topics  []*backTopic
	byName  map[string]*backTopic
	// spanning lists the producers whose transactions have continued here since a live switch, and are still open at the source.
	spanning []int64
}

type backTopic struct {
	*controller.Topic
	there      *kmsg.MetadataResponseTopic // without partitions if the source lacks the topic
	configs    sourceConfigs               // nil unless it exists there, and has records to copy
	partitions []*backPartition
}

type backPartition struct {
	sourceTail // the partition at the source, if it exists there
	owner      *backTopic
	here       localLog
	// shared is the partition's boundary at the switch. Below it, both clusters have the same offsets.
	shared boundary
	mark   *copyMark // nil before the first batch
	cuts   []int64   // the groups' offsets, sorted
	batch  []byte    // to produce in this round
	acked  *acknowledgement
}

// next returns the first offset that may have records to copy.
func (p *backPartition) next() int64 {
	if p.mark != nil {
		return p.mark.Next
	}
	if p.here.End <= p.shared.End { // so no transaction has ended here
		return p.here.End
	}
	return p.shared.first()
}

func (p *backPartition) remaining() int64 { return max(0, p.here.End-max(p.next(), p.here.Start)) }

func (t *backTopic) exists() bool { return len(t.there.Partitions) > 0 }

func (t *backTopic) hasRecords() bool {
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

// summary describes what the command would do.
func (p *backPlan) summary() []string {
	out := []string{
		"this cluster rejects records and offset commits, and aborts the transactions that stay open",
		fmt.Sprintf("the source receives up to %d records in %d partitions, and the offsets of %d groups",
			p.remaining(), len(p.unfinished()), len(p.local.consumers)+len(p.local.shares)),
	}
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

// returns reports whether a topic's records go back. Those of TOPIC.lost came from the source.
func returns(t *controller.Topic) bool { return !kafkaproto.InternalTopic(t.Name) && !t.KeepsLost() }

// registerTopics records the topics that exist when the command begins, so that it notices a deletion.
func (b *backRun) registerTopics(image *controller.Image) {
	before := b.record.Topics
	b.record.Topics = map[string]*topicCopy{}
	for t := range image.Topics() {
		if id := t.ID.String(); returns(t) {
			b.record.Topics[id] = cmp.Or(before[id], &topicCopy{Name: t.Name})
		}
	}
}

// plan changes neither cluster. Its error is transient, unlike its objections.
func (b *backRun) plan(ctx context.Context) (*backPlan, error) {
	local, err := b.readLocal(ctx, true)
	if err == nil && isGoingBack(&b.link) {
		err = local.checkFinal()
	}
	if err != nil {
		return nil, err
	}
	p := &backPlan{local: local, byName: map[string]*backTopic{}}
	for _, step := range []func(context.Context, *backPlan) error{b.planTopicsBack, b.planOffsets, b.planConfigs, b.planTransactions, b.planLosses, b.planGroups} {
		if err := p.objectIfStopped(step(ctx, p)); err != nil {
			return nil, err
		}
	}
	late, err := b.findLateWrites(ctx, b.switched)
	if late != "" {
		p.object(fmt.Errorf("the source has late writes in %s, which groups would skip there: stop their producers, and run `streambus link save %s`", late, b.link.Name))
	}
	if err := p.objectIfStopped(err); err != nil && len(p.objections) == 0 {
		return nil, err
	}
	return p, nil
}

// objectIfStopped turns a stoppedError into an objection, and returns any other.
func (p *backPlan) objectIfStopped(err error) error {
	if _, stopped := errors.AsType[stoppedError](err); !stopped {
		return err
	}
	p.object(err)
	return nil
}

func (b *backRun) planTopicsBack(ctx context.Context, p *backPlan) error {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{}
	for t := range p.local.image.Topics() {
		if returns(t) {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &t.Name})
		}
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
	var shared []boundary
	if there.TopicID == t.ID {
		shared = b.switched.Switched[t.ID.String()]
	}
	var marks map[int32]*copyMark
	if copied := b.record.Topics[t.ID.String()]; copied != nil && copied.ID == kafkaproto.TopicID(there.TopicID).String() {
		marks = copied.Marks
	}
	for i := range int32(len(t.Partitions)) {
		at := topicPartition{t.Name, i}
		part := &backPartition{sourceTail: sourceTail{topicPartition: at, topic: there}, owner: topic, here: p.local.logs[at], mark: marks[i]}
		if int(i) < len(shared) {
			part.shared = shared[i]
		}
		topic.partitions = append(topic.partitions, part)
	}
	for _, atSource := range there.Partitions {
		if atSource.Partition >= 0 && int(atSource.Partition) < len(topic.partitions) {
			topic.partitions[atSource.Partition].leader = atSource.Leader
		}
	}
	return topic
}

// planOffsets reads the ends of the source's logs, and checks that they have what the copy builds on.
func (b *backRun) planOffsets(ctx context.Context, p *backPlan) error {
	var list []topicPartition
	for _, t := range p.topics {
		for i := range int32(len(t.there.Partitions)) {
			list = append(list, topicPartition{t.Name, i})
		}
	}
	starts, err := b.listOffsetsOf(ctx, list, partition.EarliestTimestamp)
	if err != nil {
		return err
	}
	ends, err := b.listOffsetsOf(ctx, list, partition.LatestTimestamp)
	if err != nil {
		return err
	}
	var wider []string
	for i, at := range list {
		t := p.byName[at.Topic]
		copied := b.record.Topics[t.ID.String()]
		known := t.there.TopicID == t.ID || copied != nil && copied.ID == kafkaproto.TopicID(t.there.TopicID).String()
		if !known && ends[i].Offset > starts[i].Offset {
			p.object(fmt.Errorf("the source has another topic %s, with other records: delete the one that you no longer need", t.Name))
		}
		if int(at.Partition) >= len(t.partitions) {
			wider = append(wider, t.Name)
			continue
		}
		part := t.partitions[at.Partition]
		part.start = starts[i].Offset
		part.end = ends[i].Offset
		if part.end < part.shared.End || part.mark != nil && part.end < part.mark.At {
			p.object(fmt.Errorf("the source has lost records of %s: %s", at, copyWholeTopic))
		}
	}
	if len(wider) > 0 {
		p.note("warning: these topics have more partitions at the source, so their keys will go to other partitions: %s", listOf(wider))
	}
	return nil
}

// planTransactions finds the open transactions at the source, behind which its consumers would not see the copied records.
func (b *backRun) planTransactions(ctx context.Context, p *backPlan) error {
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, t := range p.topics {
		row := kmsg.DescribeProducersRequestTopic{Topic: t.Name}
		for _, part := range t.partitions[:min(len(t.partitions), len(t.there.Partitions))] {
			if part.remaining() > 0 {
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
	if err != nil {
		return err
	}
	for _, row := range resp.Topics {
		for _, got := range row.Partitions {
			t := p.byName[row.Topic]
			if t == nil || got.Partition < 0 || int(got.Partition) >= len(t.partitions) {
				return errors.New("the source has described other partitions")
			}
			err = errors.Join(err, b.sourceError(got.ErrorCode, "Read", "--topic "+t.Name))
			for _, producer := range got.ActiveProducers {
				b.planTransaction(p, t.partitions[got.Partition], openTransaction{producer.ProducerID, producer.CurrentTxnStartOffset})
			}
		}
	}
	return err
}

func (b *backRun) planTransaction(p *backPlan, part *backPartition, open openTransaction) {
	direct := slices.ContainsFunc(b.switched.at(part.topic.TopicID, part.Partition).Open, func(o openTransaction) bool { return o.Producer == open.Producer })
	switch {
	case open.First < 0:
	case open.First < part.shared.End && !direct:
		p.spanning = append(p.spanning, open.Producer)
	default:
		p.object(fmt.Errorf("producer %d has an open transaction in %s at the source: end it, or wait for its timeout", open.Producer, part.topicPartition))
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
	for _, t := range p.topics {
		need := func(operation kmsg.ACLOperation, name string) {
			if granted := t.there.AuthorizedOperations; granted > 0 && granted&(1<<operation) == 0 {
				p.object(b.denied(name, "--topic "+t.Name))
			}
		}
		need(kmsg.ACLOperationRead, "Read")
		need(kmsg.ACLOperationDescribeConfigs, "DescribeConfigs")
		if t.hasRecords() {
			need(kmsg.ACLOperationWrite, "Write")
		}
		if len(b.relaxations(p, t)) > 0 {
			need(kmsg.ACLOperationAlterConfigs, "AlterConfigs")
		}
	}
	for _, err := range []error{b.createTopics(ctx, p, true), b.extendTopics(ctx, p, true), b.abortSpanning(ctx, p, true), b.checkGroupACLs(ctx, p)} {
		errs = errors.Join(errs, p.objectIfStopped(err))
	}
	return errs
}

// prepareSource is step 3. It returns an error after a change, so that the next request plans with the result.
func (b *backRun) prepareSource(ctx context.Context, p *backPlan) error {
	if err := errors.Join(b.createTopics(ctx, p, false), b.extendTopics(ctx, p, false), b.abortSpanning(ctx, p, false)); err != nil {
		return err
	}
	return b.relaxConfigs(ctx, p)
}
