package link

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
)

// groupReader reads the offsets and configs of the source's groups.
type groupReader struct {
	*settings
	client kmsg.Requestor
}

func (s *source) groupReader() groupReader { return groupReader{&s.settings, s} }

// readGroups returns the offsets of the selected groups, with local topic names. After an error the results are partial.
func (gr groupReader) readGroups(ctx context.Context) (consumers, shares map[string][]offset, err error) {
	consumerNames, shareNames, err := gr.listGroups(ctx)
	consumers, consumersErr := gr.readOffsets(ctx, consumerNames)
	shares, sharesErr := gr.readShareOffsets(ctx, shareNames)
	return consumers, shares, wrapError("groups (or --skip groups)", errors.Join(err, consumersErr, sharesErr))
}

// listGroups returns the selected groups, split into those that commit offsets and share groups.
func (gr groupReader) listGroups(ctx context.Context) (consumers, shares []string, err error) {
	list, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, gr.client)
	if list == nil {
		return nil, nil, err
	}
	for _, g := range list.Groups {
		switch {
		case !gr.groups.selects(g.Group):
		case g.ProtocolType == "share":
			shares = append(shares, g.Group)
		default:
			consumers = append(consumers, g.Group)
		}
	}
	return consumers, shares, errors.Join(err, gr.sourceError(list.ErrorCode, "Describe", "--cluster"))
}

// coordinatorError names the missing ACL if the source rejected FindCoordinator.
func (gr groupReader) coordinatorError(err error) error {
	if kind, _ := extension.BrokerError(err); kind != nil {
		return gr.sourceError(kind.Code, "Describe", "--group '*'")
	}
	return err
}

// readOffsets returns the committed offsets of groups.
func (gr groupReader) readOffsets(ctx context.Context, names []string) (map[string][]offset, error) {
	var errs []error
	var requested []kmsg.OffsetFetchRequestGroup
	for _, name := range names {
		requested = append(requested, kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1})
	}
	offsets := map[string][]offset{}
	for chunk := range slices.Chunk(requested, maxGroupsPerRequest) {
		resp, err := (&kmsg.OffsetFetchRequest{Groups: chunk}).RequestWith(ctx, gr.client)
		if errs = append(errs, gr.coordinatorError(err)); resp == nil {
			continue
		}
		for _, g := range resp.Groups {
			if g.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num {
				offsets[g.Group], err = gr.offsetsOf(g.Topics)
				errs = append(errs, wrapError("group "+g.Group, err), gr.sourceError(g.ErrorCode, "Describe", "--group "+g.Group))
			}
		}
	}
	return offsets, errors.Join(errs...)
}

func (gr groupReader) offsetsOf(topics []kmsg.OffsetFetchResponseGroupTopic) (offsets []offset, err error) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.Offset >= 0 {
				offsets = append(offsets, offset{topicPartition: topicPartition{Topic: gr.Rename + t.Topic, Partition: p.Partition}, Offset: p.Offset, Epoch: p.LeaderEpoch, Metadata: textOf(p.Metadata)})
			} else if gr.topics.selects(t.Topic) {
				err = errors.Join(err, gr.sourceError(p.ErrorCode, "Describe", "--topic "+t.Topic))
			}
		}
	}
	return offsets, err
}

// readShareOffsets is readOffsets for share groups.
func (gr groupReader) readShareOffsets(ctx context.Context, names []string) (map[string][]offset, error) {
	offsets := map[string][]offset{}
	var errs []error
	for chunk := range slices.Chunk(names, maxGroupsPerRequest) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, name := range chunk {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
		}
		resp, err := req.RequestWith(ctx, gr.client)
		if errs = append(errs, gr.coordinatorError(err)); resp == nil {
			continue
		}
		for _, g := range resp.Groups {
			if g.ErrorCode == kafkaproto.ErrGroupIDNotFound.Num {
				continue
			}
			offsets[g.GroupID], err = gr.startOffsetsOf(g.Topics)
			errs = append(errs, wrapError("share group "+g.GroupID, errors.Join(err, gr.sourceError(g.ErrorCode, "Describe", "--group "+g.GroupID))))
		}
	}
	return offsets, errors.Join(errs...)
}

func (gr groupReader) startOffsetsOf(topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) (offsets []offset, err error) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			at := topicPartition{Topic: gr.Rename + t.Topic, Partition: p.Partition}
			if p.ErrorCode == 0 && p.StartOffset >= 0 {
				offsets = append(offsets, offset{topicPartition: at, Offset: p.StartOffset, Epoch: -1})
			} else if gr.topics.selects(t.Topic) {
				err = errors.Join(err, wrapError(at.String(), gr.sourceError(p.ErrorCode, "Describe", "--topic "+t.Topic)))
			}
		}
	}
	return offsets, err
}

// readGroupConfigs returns the configs of the selected groups.
func (gr groupReader) readGroupConfigs(ctx context.Context) (groupConfigs, error) {
	if !gr.copiesGroupConfigs() {
		return nil, nil
	}
	names, err := gr.configuredGroups(ctx)
	errs := []error{err}
	configs := groupConfigs{}
	for chunk := range slices.Chunk(names, maxGroupsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name})
		}
		resp, err := req.RequestWith(ctx, gr.client)
		if errs = append(errs, err); err != nil {
			break
		}
		for _, r := range resp.Resources {
			errs = append(errs, gr.sourceError(r.ErrorCode, "DescribeConfigs", "--group "+r.ResourceName))
			set := map[string]string{}
			for _, c := range r.Configs {
				if c.Source == kmsg.ConfigSourceGroupConfig && c.Value != nil {
					set[c.Name] = *c.Value
				}
			}
			if !gr.sharesNames() { // the name may belong to an unrelated local topic
				delete(set, deadLetterTopicKey)
			}
			configs[r.ResourceName] = set
		}
	}
	return configs, wrapError(groupConfigsHint, errors.Join(errs...))
}

// configuredGroups returns the selected groups that may have configs. Kafka has group configs since 4.0, and lists them since 4.1.
func (gr groupReader) configuredGroups(ctx context.Context) (names []string, err error) {
	versions, err := maxVersions(ctx, gr.client)
	if err != nil {
		return nil, err
	}
	if versions[kmsg.ListConfigResources] < 1 {
		if versions[kmsg.ConsumerGroupHeartbeat] < 1 {
			return nil, nil
		}
		consumers, shares, err := gr.listGroups(ctx)
		return slices.Concat(consumers, shares), err
	}
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}
	resp, err := req.RequestWith(ctx, gr.client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.ConfigResources {
		if gr.groups.selects(r.Name) {
			names = append(names, r.Name)
		}
	}
	return names, gr.sourceError(resp.ErrorCode, "DescribeConfigs", "--cluster")
}
