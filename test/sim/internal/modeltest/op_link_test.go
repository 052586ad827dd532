package modeltest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/migration/link/wire"
)

// link is a standby cluster that copies the live one.
type link struct {
	standby *site
	paired  bool
	mayStop map[string]bool // after a failover: the topics that the standby may have to copy again
}

// linkCommand runs a `streambus link` command. All its errors are retriable.
func (r *run) linkCommand(s *site, req operations.LinkRequest) (*operations.LinkAnswer, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
	defer cancel()
	if req.Op != "describe" {
		req.Name = "model"
	}
	var to operations.Target
	to.Timeout = *waitTimeout
	for _, id := range s.liveNodes() {
		to.Bootstrap = append(to.Bootstrap, s.addrs[id-1])
	}
	resp, err := operations.AskLink(ctx, to, req)
	if err != nil {
		r.log.Info("link command failed", "error", err)
		time.Sleep(200 * time.Millisecond)
		return nil, errors.New(err.Error())
	}
	return resp, nil
}

// awaitLink calls step until the link is in the wanted state, which is empty for no link. A failed command may have taken effect.
func (r *run) awaitLink(check string, s *site, want string, step func(wire.LinkStatus) operations.LinkRequest) {
	r.must(check, retryFor(2**waitTimeout, func() error {
		resp, err := r.linkCommand(s, operations.LinkRequest{Op: "describe", Partitions: true})
		if err != nil {
			return err
		}
		var status wire.LinkStatus
		if len(resp.Links) > 0 {
			status = resp.Links[0]
		}
		if status.State != want {
			_, err = r.linkCommand(s, step(status))
		}
		return err
	}))
}

// startLink starts a standby, which copies the cluster during the following operations. It resumes a paused one.
type startLink struct {
	Paired bool `json:",omitempty"`
}

func (op *startLink) generate(g *generator) { op.Paired = g.oneIn(2) }

func (op *startLink) apply(r *run) {
	if r.link != nil {
		r.restartAll(r.link.standby)
		return
	}
	r.createLink(r.startSite("standby", ""), op.Paired)
}

func (r *run) createLink(standby *site, paired bool) {
	req := operations.LinkRequest{Op: "create", Mode: "standby", Source: &operations.LinkAccess{Bootstrap: r.addrs}, Settings: operations.LinkSettings{From: r.addrs}}
	if paired {
		req.Mode = ""
		req.Back = &operations.LinkAccess{Bootstrap: standby.addrs}
	}
	r.awaitLink("link is created", standby, "following", func(wire.LinkStatus) operations.LinkRequest { return req })
	r.link = &link{standby: standby, paired: paired}
}

func (r *run) deleteLink(s *site) {
	r.awaitLink("link is deleted", s, "", func(wire.LinkStatus) operations.LinkRequest { return operations.LinkRequest{Op: "delete"} })
}

// dropLink destroys the standby, if there is one.
func (r *run) dropLink() {
	if r.link != nil {
		r.link.standby.killAll()
		r.deleteLink(r.site)
		r.link = nil
	}
}

// pauseLink crashes the standby, which stays down until the next link operation.
type pauseLink struct {
	AfterMillis int `json:",omitempty"`
}

func (op *pauseLink) generate(g *generator) { op.AfterMillis = pick(g, 0, g.IntN(1500)) }

func (op *pauseLink) apply(r *run) {
	if r.link != nil {
		time.Sleep(time.Duration(op.AfterMillis) * time.Millisecond)
		r.link.standby.killAll()
	}
}

// switchLink moves the plan to the standby. In a pair, producers and open transactions continue, and the old cluster becomes the standby.
type switchLink struct{ startLink }

func (op *switchLink) apply(r *run) {
	op.startLink.apply(r)
	if r.link.paired {
		r.switchToStandby()
		r.site, r.link.standby = r.link.standby, r.site
		r.verifyCluster()
		r.promoteTables(r.link.standby)
		return
	}
	moved := r.migrate()
	r.killAll()
	*r = *moved
}

// rehearseSwitch migrates to the standby, tiers and writes there, deletes its topics, and links it again. The plan stays on the source.
type rehearseSwitch struct{}

func (*rehearseSwitch) generate(*generator) {}

func (*rehearseSwitch) apply(r *run) {
	(&startLink{}).apply(r)
	if r.link.paired {
		return
	}
	rehearsal := r.migrate()
	for n := range rehearsal.topics {
		(&offload{target{Topic: n}}).apply(rehearsal)
	}
	rehearsal.deleteAllTopics()
	clear(rehearsal.tiering)
	clear(rehearsal.tables)
	r.createLink(rehearsal.site, false)
}

// migrate switches an unpaired link and deletes it. It returns a run on the former standby.
func (r *run) migrate() *run {
	r.restartProducers()
	r.switchToStandby()
	r.deleteLink(r.link.standby)
	moved := r.on(r.link.standby, r.model)
	for _, p := range moved.partitions() {
		// Of a share group, only the start offset is copied.
		if i := slices.IndexFunc(p.records, func(rec *record) bool { return !rec.accepted }); i >= 0 {
			for _, rec := range p.records[i:] {
				rec.accepted = false
			}
		}
	}
	moved.createInternalTopics()
	moved.restartProducers()
	moved.verifyCluster()
	moved.promoteTables(r.site)
	return moved
}

func (r *run) switchToStandby() {
	r.startAllNodes()
	r.verifyCluster()
	r.verifyTables()
	// A standby sends other clients to the source.
	operator := newClient(r.link.standby.addrs)
	operator.id = "streambus"
	defer operator.close()
	r.awaitLink("link switches", r.link.standby, "leading", func(status wire.LinkStatus) operations.LinkRequest {
		r.await("stale mirrors are deleted", func() error { return r.deleteStaleMirrors(operator, status) })
		// The plan's group members never leave the source. Force skips no check of the copy.
		return operations.LinkRequest{Op: "switch", MaxLag: 100_000, HoldMillis: 10_000, Force: !r.link.paired}
	})
}

// deleteStaleMirrors applies the documented remedy to the mirrors that may stop: those of deleted topics, those that may have missed a
// tombstone or a marker, and those that were cleaned while their cluster was active. Any other stopped mirror fails the switch.
func (r *run) deleteStaleMirrors(operator *client, status wire.LinkStatus) error {
	mirrors, err := send[*kmsg.MetadataResponse](operator, anyBroker{}, &kmsg.MetadataRequest{Version: 12})
	if err != nil {
		return err
	}
	topics := sortedValues(r.topics)
	for _, m := range mirrors.Topics {
		i := slices.IndexFunc(topics, func(t *topic) bool { return t.id == m.TopicID })
		stopped := slices.ContainsFunc(status.Details, func(p wire.LinkPartition) bool { return p.Topic == *m.Topic && p.State == wire.LinkStopped })
		incomplete := slices.ContainsFunc(status.Problems, func(text string) bool { return strings.HasPrefix(text, "mirror "+*m.Topic+"-") })
		stale := !m.IsInternal && (i < 0 || topics[i].hasRecord(func(rec *record) bool {
			return stopped && rec.tombstonesExpire || incomplete && r.link.paired && rec.expiresAt != never
		}))
		if abandoned := (stopped || incomplete) && r.link.mayStop[*m.Topic]; !stale && !abandoned {
			continue
		}
		r.log.Info("deleting mirror", "topic", *m.Topic)
		req := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: m.TopicID}}}
		if err := call(operator, anyBroker{}, req, func(resp *kmsg.DeleteTopicsResponse) int16 { return resp.Topics[0].ErrorCode }); err != nil {
			return fmt.Errorf("%s: %w", *m.Topic, retryOn(err, kerr.PolicyViolation)) // a restarted broker may still be fenced
		}
		delete(r.link.standby.tiering, m.TopicID)
		delete(r.link.standby.tables, m.TopicID)
	}
	return nil
}

func (t *topic) hasRecord(matches func(*record) bool) bool {
	return slices.ContainsFunc(t.partitions, func(p *partition) bool { return slices.ContainsFunc(p.records, matches) })
}
