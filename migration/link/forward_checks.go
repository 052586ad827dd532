package link

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// noteForwarding names the settings that a forwarding link relies on, but cannot verify.
func (s *source) noteForwarding(f *findings) {
	f.note("every client that this cluster admits and authorizes can write to the source, as the link's user")
	if s.Config.String("authorizer.class.name") != "" {
		f.note("check that the source has the same settings: super.users=%s, allow.everyone.if.no.acl.found=%v",
			s.Config.String("super.users"), s.Config.Bool("allow.everyone.if.no.acl.found"))
		f.note("check that the link's user has Read on all groups and Write on all transactional ids")
	}
}

// checkSourceRelease objects to a Kafka whose coordinators may write records that this release cannot load.
func (s *source) checkSourceRelease(ctx context.Context) error {
	resp, err := (&kmsg.ApiVersionsRequest{ClientSoftwareName: "streambus", ClientSoftwareVersion: "link", NodeID: -1}).RequestWith(ctx, s)
	if err != nil {
		return err
	}
	for _, known := range controller.SupportedFeatures() {
		for _, f := range resp.FinalizedFeatures {
			if f.Name == known.Name && f.MaxVersionLevel > known.Max {
				return fmt.Errorf("the source has %s %d, so this release may be unable to load its groups and transactions: upgrade StreamBus", f.Name, f.MaxVersionLevel)
			}
		}
	}
	return nil
}

const minSessionTimeout = "group.min.session.timeout.ms"

// coordinatorLimits are the broker configs that begin to apply to running clients at a switch.
var coordinatorLimits = []string{
	"offsets.retention.minutes", "transactional.id.expiration.ms", "transaction.max.timeout.ms", "group.max.session.timeout.ms", minSessionTimeout,
}

// checkCoordinatorLimits objects to limits that are stricter on this node than at the source. Forwarded clients do not notice them.
func (s *source) checkCoordinatorLimits(ctx context.Context, f *findings) error {
	configs, err := s.readBrokerConfigs(ctx)
	if err != nil {
		return wrapError("cannot compare the source's broker configs", err)
	}
	atSource := map[string]string{}
	for _, c := range configs {
		atSource[c.Name] = textOf(c.Value)
	}
	var stricter []string
	for _, name := range coordinatorLimits {
		there, err := strconv.ParseInt(atSource[name], 10, 64)
		here := s.Config.Int64(name)
		switch {
		case err != nil:
			f.note("the source does not report %s: check that %d suits its clients", name, here)
		case name == minSessionTimeout && here > there, name != minSessionTimeout && here < there:
			stricter = append(stricter, name+"="+atSource[name])
		}
	}
	if len(stricter) > 0 {
		return fmt.Errorf("this cluster's stricter limits could expire offsets or reject running clients: set %s on all nodes, as at the source", listOf(stricter))
	}
	return nil
}

// checkNoClients objects to the deletion of a link that is forwarding. Its clients would continue in an empty cluster.
func (s *source) checkNoClients(ctx context.Context) error {
	known, err := s.gatherClients(ctx)
	if len(known.forwarded) > 0 {
		return errors.New("this cluster has forwarded requests in the last two minutes, and would then accept them itself: point its clients at the source, and wait")
	}
	return err
}

// checkForwardingRights names the topics that the link's user may not write, and the coordinators' topics that it may not see. A switch
// without those would lose all offsets and transactions. See also checkCoordinatorTopics.
func (s *source) checkForwardingRights(ctx context.Context, visible []kmsg.MetadataResponseTopic) (errs []error) {
	for _, t := range visible {
		if name := textOf(t.Topic); t.ErrorCode == 0 && !t.IsInternal && s.topics.selects(name) && t.AuthorizedOperations >= 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) == 0 {
			errs = append(errs, s.denied("Write", "--topic "+name))
		}
	}
	m, err := s.metadata(ctx, []string{kafkaproto.OffsetsTopic, kafkaproto.TransactionsTopic, kafkaproto.ShareGroupsTopic})
	if err != nil {
		return append(errs, err)
	}
	for _, t := range m.Topics {
		if t.ErrorCode != 0 && t.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num {
			err := s.sourceError(t.ErrorCode, "Read", "--topic "+textOf(t.Topic))
			errs = append(errs, wrapError("forwarding must read the source's internal topics, unlike --mode standby", err))
		}
	}
	return errs
}
