package link

// How the brokers create and reach the topic of copyback.Store.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

const (
	marksTopic         = controller.LinkBackTopic
	maxMarksPerRequest = 2000
	marksReplicas      = 3
)

// marksTopicOf returns nil if the topic does not exist.
func marksTopicOf(image *controller.Image) *controller.Topic {
	if t, ok := image.Topic(marksTopic); ok && t.KeepsLinkProgress() {
		return t
	}
	return nil
}

func (s *source) createMarksTopic(ctx context.Context) error {
	image := s.Quorum.Image()
	if marksTopicOf(image) != nil {
		return nil
	}
	if _, exists := image.Topic(marksTopic); exists {
		return copying.Stopped(fmt.Errorf("the link needs the name of the topic %s: delete it", marksTopic))
	}
	replicas := min(marksReplicas, len(slices.Collect(image.Brokers())))
	configs := map[string]string{
		"cleanup.policy": "compact", "segment.bytes": strconv.Itoa(16 << 20), "min.compaction.lag.ms": "0", "remote.storage.enable": "false",
		"unclean.leader.election.enable": "false",
	}
	if replicas == marksReplicas { // a smaller topic gets this minimum by default when it has grown
		configs["min.insync.replicas"] = strconv.Itoa(replicas - 1)
	}
	if image.Features()[controller.StreambusVersion] >= controller.DisklessLevel {
		configs[config.DisklessKey] = "false"
	}
	if image.Features()[controller.StreambusVersion] >= controller.FlushPolicyLevel {
		configs["flush.policy"] = "always" // the source must never have a batch whose mark is lost
	}
	want := controller.MirrorTopic{
		Name: marksTopic, Origin: controller.Origin{Lost: true}, Epochs: []int32{0}, Replicas: s.cappedReplicas(marksReplicas, replicas), Configs: configChanges(nil, configs),
	}
	s.Env.Rand.Read(want.ID[1:])
	err := s.mirrorTopics(ctx, []controller.MirrorTopic{want})
	if marksTopicOf(s.Quorum.Image()) != nil { // another broker may have created it
		return nil
	}
	return errors.Join(fmt.Errorf("cannot create %s", marksTopic), err)
}

// deleteMarksTopic follows the deletion of a link.
func (s *Service) deleteMarksTopic(ctx context.Context) error {
	image := s.Quorum.Image()
	t := marksTopicOf(image)
	if t == nil || image.SwitchedLink() != nil {
		return nil
	}
	results, err := submit[[]controller.DeleteTopicResult](ctx, s, controller.DeleteTopics{Topics: []controller.DeleteTopic{{ID: t.ID}}})
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	return wrapError(marksTopic, err)
}

// exchangeMarks sends opBackMarks. The result has an element for each of list.
func (s *source) exchangeMarks(ctx context.Context, list []copyback.Entry) (results []copyback.Entry, _ error) {
	for chunk := range slices.Chunk(list, maxMarksPerRequest) {
		t := marksTopicOf(s.Quorum.Image())
		if t == nil || t.Partitions[0].Leader == controller.NoLeader {
			return nil, fmt.Errorf("%s-0 has no leader", marksTopic)
		}
		got, err := callNode[[]copyback.Entry](ctx, s, t.Partitions[0].Leader, opBackMarks, request{Marks: chunk})
		if err == nil && len(got) != len(chunk) {
			err = errMalformed
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %v", marksTopic, err) // never marked as stopped
		}
		results = append(results, got...)
	}
	return results, nil
}

// readMarks returns the marks of keys, with nil for those that have none. There are none before the topic is created.
func (s *source) readMarks(ctx context.Context, keys []string) ([]*copyback.Mark, error) {
	if marksTopicOf(s.Quorum.Image()) == nil {
		return make([]*copyback.Mark, len(keys)), nil
	}
	return copyback.ReadMarks(ctx, s.exchangeMarks, keys)
}

// serveMarks serves opBackMarks.
func (s *Service) serveMarks(ctx context.Context, r *request) (any, error) {
	t := marksTopicOf(s.Quorum.Image())
	if t == nil {
		return nil, kafkaproto.ErrUnknownTopicOrPartition
	}
	p, err := s.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID})
	if err != nil {
		return nil, err
	}
	epoch, err := p.Epoch()
	if err != nil {
		return nil, err
	}
	results, end, err := s.marks.Apply(partition.Mirror{P: p, Epoch: epoch}, r.Marks, kafkaproto.Timestamp(s.now().UnixMilli()))
	if err != nil {
		return nil, err
	}
	var lostLeadership error
	err = s.retry(ctx, nodeTimeout/2, func() error {
		var high kafkaproto.Offset
		high, lostLeadership = p.Committed(epoch)
		if lostLeadership == nil && high < end {
			return kafkaproto.ErrNotEnoughReplicasAfterAppend
		}
		return nil
	})
	return results, errors.Join(err, lostLeadership)
}
