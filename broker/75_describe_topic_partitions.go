package broker

// DescribeTopicPartitions (key 75): describes partitions in pages, including their eligible leader replicas (KIP-966)
//
// Versions: 0.
//
// Behaviour:
//   - An empty topic list selects all topics. Topics are returned in name order.
//   - The request's limit and max.request.partition.size.limit bound the partitions per page. The next page starts at
//     the returned cursor.
//   - A cursor must name one of the requested topics.

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeTopicPartitions(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeTopicPartitionsRequest)
	if r.source != nil {
		r.source.Sync()
	}
	image := s.quorum.Image()
	names, err := pageOfTopics(image, req)
	if err != nil {
		r.fail(err)
		return
	}
	limit := min(int(req.ResponsePartitionLimit), s.config.Int("max.request.partition.size.limit"))
	page := topicPage{
		topology: r.conn.topology(image), r: r, resp: kmsg.NewPtrDescribeTopicPartitionsResponse(), left: max(1, limit),
	}
	page.resp.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	for _, name := range names {
		if len(req.Topics) == 0 && !r.may(describeTopic, name) {
			continue
		}
		from := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			from = req.Cursor.Partition
		}
		if !page.add(name, from) {
			break
		}
	}
	if r.source != nil {
		forwarding.CorrectPartitions(r.source, image, req, page.resp)
	}
	r.reply(page.resp)
}

// pageOfTopics returns the sorted, distinct topic names from the cursor on.
func pageOfTopics(image *controller.Image, req *kmsg.DescribeTopicPartitionsRequest) ([]string, error) {
	first := ""
	if req.Cursor != nil {
		first = req.Cursor.Topic
		if req.Cursor.Partition < 0 {
			return nil, kafkaproto.ErrInvalidRequest.With("the cursor's partition must not be negative")
		}
	}
	var names []string
	if len(req.Topics) == 0 {
		for t := range image.Topics() {
			if t.Name >= first {
				names = append(names, t.Name)
			}
		}
		return names, nil
	}
	for i := range req.Topics {
		if name := req.Topics[i].Topic; name >= first {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, strings.Compare)
	names = slices.Compact(names)
	if req.Cursor != nil && !slices.Contains(names, first) {
		return nil, kafkaproto.ErrInvalidRequest.With("the cursor's topic %s is not among the requested topics", first)
	}
	return names, nil
}

// topicPage is a response under construction.
type topicPage struct {
	topology
	r    *request
	resp *kmsg.DescribeTopicPartitionsResponse
	left int // partitions that still fit
}

// add appends a topic's partitions to the page, starting with partition from. If the page is full, it sets the cursor
// and returns false.
func (p *topicPage) add(name string, from int32) bool {
	if p.left == 0 {
		p.setCursor(name, 0)
		return false
	}
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic, out.Partitions = &name, []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	if err := p.r.authorize(describeTopic, name); err != nil {
		out.ErrorCode = kafkaproto.Code(err)
		p.resp.Topics = append(p.resp.Topics, out)
		return true
	}
	out.IsInternal = kafkaproto.InternalTopic(name)
	out.AuthorizedOperations = p.r.operations(kmsg.ACLResourceTypeTopic, name, topicOperations)
	t, err := findTopic(p.image, partitionKey{name: name})
	if err != nil {
		out.ErrorCode = kafkaproto.Code(whyMissing(name, nil))
		p.resp.Topics = append(p.resp.Topics, out)
		return true
	}
	out.TopicID = t.ID
	out.IsInternal = out.IsInternal || t.KeepsLinkProgress()
	first := min(int(from), len(t.Partitions))
	end := min(len(t.Partitions), first+p.left)
	for _, partition := range t.Partitions[first:end] {
		out.Partitions = append(out.Partitions, p.partition(t, partition))
	}
	p.left -= end - first
	p.resp.Topics = append(p.resp.Topics, out)
	if end < len(t.Partitions) {
		p.setCursor(name, int32(end))
		return false
	}
	return true
}

func (p *topicPage) setCursor(name string, partition int32) {
	next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	next.Topic, next.Partition = name, partition
	p.resp.NextCursor = &next
}

func (p *topicPage) partition(t *controller.Topic, from *controller.Partition) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	out := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	leader, _ := p.leader(t, from)
	out.Partition, out.LeaderID, out.LeaderEpoch = int32(from.ID), leader, int32(from.LeaderEpoch)
	out.Replicas, out.ISR, out.OfflineReplicas = from.Replicas, from.ISR, p.offline(t, from)
	out.EligibleLeaderReplicas, out.LastKnownELR = orEmpty(from.ELR), orEmpty(from.LastKnownELR)
	return out
}

// orEmpty replaces nil with an empty slice, because Kafka never returns null in these fields.
func orEmpty(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}
