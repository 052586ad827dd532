package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/migration/link/wire"
)

// connectTimeout limits the first contact with another cluster. It is shorter than a link's request timeout, so that a
// source that cannot reach this cluster has time to report that.
const connectTimeout = 8 * time.Second

// create serves `link create`.
func (s *Service) create(ctx context.Context, r *request) (any, error) {
	old := s.Quorum.Image().Link(r.Name)
	if old != nil && !r.Force {
		return nil, fmt.Errorf("link %s exists: change its settings or credentials with `link alter`", r.Name)
	}
	if old != nil && switchOf(old) != nil {
		if was := storedOf(old); was.Topics != r.Settings.Topics || was.ExcludeTopics != r.Settings.ExcludeTopics {
			return nil, fmt.Errorf("link %s has switched, and --replace would change the topics that it watches for late writes: use `link alter`", r.Name)
		}
	}
	return s.configure(ctx, r, old)
}

// configure stores a link with the settings of a request. old is the existing link, or nil. It checks everything that
// the link needs before it changes anything, and reports all objections together.
func (s *Service) configure(ctx context.Context, r *request, old *controller.Link) (any, error) {
	mode, err := requestedMode(r, old)
	if err != nil {
		return nil, err
	}
	src, err := s.connect(ctx, r, old, mode)
	if err != nil {
		return nil, err
	}
	defer src.close()
	l := &src.opened
	if err := src.checkMode(old); err != nil {
		return nil, err
	}
	f := &findings{}
	if old == nil {
		l.State = controller.LinkFollowing
	} else {
		f.notes = describeChanges(old, l)
	}
	f.object(s.alter(ctx, controller.AlterLink{Link: *l, ValidateOnly: true}))
	f.object(src.checkApplyAccess(ctx))
	p := &plan{}
	headline := fmt.Sprintf("link %s has the new settings", l.Name)
	if l.State == controller.LinkFollowing && l.Peer != s.Quorum.Image().ClusterID() {
		p = src.checkSource(ctx, old == nil || src.Forwarding && modeOf(old) != mode, r.DryRun, f)
		src.checkExclusions(ctx, r, f)
		src.noteScope(f)
		src.noteQuotas(ctx, f)
		if src.Forwarding {
			src.noteForwarding(f)
		}
		headline = fmt.Sprintf("link %s (%s) copies %d topics of cluster %s", l.Name, mode, p.selected, l.Peer)
	}
	former := src.formerMirrors(p, f)
	if err := f.err(); err != nil {
		return nil, err
	}
	if r.Back != nil {
		if err := src.requestPairing(ctx, r, old == nil || !old.Paired); err != nil {
			return nil, err
		}
	}
	notes := append([]string{headline}, f.notes...)
	if r.DryRun {
		resp := commandResponse(r, notes...)
		resp.Mode = mode
		return resp, nil
	}
	if err := src.deleteFormerMirrors(ctx, former); err != nil {
		return nil, err
	}
	if err := s.alter(ctx, controller.AlterLink{Link: *l}); err != nil {
		return nil, err
	}
	notes = append(notes, lines(src.applyTopicsAndACLs(ctx, p, src.awaitACLs))...)
	if r.DeleteMirrors {
		err = wrapError("the link has the new settings, but keeps the excluded mirrors", src.deleteExcludedMirrors(ctx))
	}
	return commandResponse(r, notes...), err
}

// formerMirrors returns the internal topics that an earlier link has taken over from the same source. They have the IDs of the source's topics,
// but another history since. If the controller replaced them by the new mirrors in one step, the brokers would keep their logs.
func (s *source) formerMirrors(p *plan, f *findings) (former []*controller.Topic) {
	image := s.Quorum.Image()
	for _, m := range p.topics {
		if t, ok := image.TopicByID(m.ID); ok && t.Internal && t.MirroredBy() == "" && s.standby {
			former = append(former, t)
			f.note("%s remains from an earlier link, and is replaced by the source's", t.Name)
		}
	}
	for b := range image.Brokers() {
		if b.Fenced && len(former) > 0 {
			f.object(fmt.Errorf("broker %d is down, and would keep its replicas from the earlier link: start or unregister it first", b.ID))
		}
	}
	return former
}

// deleteFormerMirrors returns when all brokers have seen the deletion.
func (s *source) deleteFormerMirrors(ctx context.Context, former []*controller.Topic) error {
	for _, t := range former {
		err := s.deleteMirror(ctx, controller.DeleteTopic{ID: t.ID})
		if err == nil {
			err = s.probeBrokers(ctx)
		}
		if err != nil {
			return wrapError("deleting "+t.Name, err)
		}
	}
	return nil
}

// maxSettings is the max size in bytes of a link's settings and credentials.
const maxSettings = 1 << 20

// connect connects to the cluster that a request describes, and reads its cluster ID. old is the existing link, or nil.
func (s *Service) connect(ctx context.Context, r *request, old *controller.Link, mode string) (*source, error) {
	if r.Source == nil {
		return nil, errors.New("the request specifies no source")
	}
	l := controller.Link{Name: r.Name}
	if old != nil {
		l = *old
	}
	if err := setMode(&l, &r.Settings, mode); err != nil {
		return nil, err
	}
	r.Settings.From = r.Source.Bootstrap
	settings, _ := json.Marshal(r.Settings) // both were decoded from JSON
	secret, _ := json.Marshal(r.Source)
	if len(settings)+len(secret) > maxSettings {
		return nil, fmt.Errorf("settings and certificates have more than %d bytes", maxSettings)
	}
	l.Settings = stored{r.Settings, storedOf(&l).Progress}.encode()
	l.Secret = config.NewSecret(string(secret))
	src := s.openSource(&l)
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	m, err := src.metadata(ctx, []string{})
	if err != nil {
		src.close()
		return nil, err
	}
	src.opened.Peer = textOf(m.ClusterID)
	return src, nil
}

// firstFetchVersion is the first Fetch version with topic IDs, which keep a re-created topic from being mistaken for
// the old one.
const firstFetchVersion = 13

// checkSource reads everything that the link copies, except records. A topic, ACL or group that cannot be copied is an
// objection only for a new link, because it must always be possible to replace an existing link's credentials.
func (s *source) checkSource(ctx context.Context, isNew, dryRun bool, f *findings) *plan {
	versions, err := maxVersions(ctx, s)
	if err == nil && versions[kmsg.Fetch] < firstFetchVersion {
		f.object(fmt.Errorf("the source supports Fetch only up to version %d, and a link needs version %d, as in Apache Kafka 3.1 and later. "+
			"If you run the source yourself, upgrade it, or use `streambus import`. If it is a hosted service without an upgrade, "+
			"copy it with MirrorMaker 2: see \"Hosted services\" in docs/link.md", versions[kmsg.Fetch], firstFetchVersion))
		return &plan{} // the remedies of other objections would not help
	}
	f.object(err)
	p, err := s.planTopics(ctx)
	if err != nil {
		f.object(err)
		p = &plan{}
	}
	found, err := s.readRules(ctx)
	f.object(err)
	if s.copiesOffsets() {
		_, _, err = s.groupReader().readGroups(ctx)
		f.object(err)
	}
	_, err = s.groupReader().readGroupConfigs(ctx)
	f.object(err)
	if isNew {
		f.object(errors.Join(p.rejected...))
		f.object(s.checkAuthorizer(ctx, &s.opened))
	}
	if isNew && s.Forwarding {
		f.object(s.checkCoordinatorTopics(ctx, f))
	}
	if p.selected == 0 {
		f.note("no matching topic is visible to the link's user, who needs Read and DescribeConfigs on them")
	}
	err = s.checkHiddenTopics(ctx, f)
	if err != nil {
		f.note("warning: %v", err)
	}
	p.noteOmitted(f)
	if dryRun && s.standby && p.fromKafka {
		s.noteDifferences(ctx, p, found.acls, versions[kmsg.ConsumerGroupHeartbeat] < 1, f)
	}
	return p
}

// requestPairing makes the source store the same link, with the connection back to this cluster. A link that is paired
// for the first time adopts the source's link epoch.
func (s *source) requestPairing(ctx context.Context, r *request, first bool) error {
	var epoch int32
	settings := s.LinkSettings
	settings.Replicas = 0
	err := s.callPeer(ctx, opPair, request{LinkRequest: wire.LinkRequest{Settings: settings, Source: r.Back, DryRun: r.DryRun, Force: !first}}, &epoch)
	if errors.Is(err, extension.Link.ErrUnsupported) {
		return errors.New("--back needs a source that supports cluster links, but this one is Apache Kafka or an older release of StreamBus")
	}
	if first {
		s.opened.Epoch = epoch
	}
	return err
}

// pair serves requestPairing on the source, and returns the link's epoch.
func (s *Service) pair(ctx context.Context, r *request) (any, error) {
	old := s.Quorum.Image().Link(r.Name)
	if old != nil && (old.Peer != r.Caller || !r.Force && old.State != controller.LinkLeading) {
		return nil, fmt.Errorf("link %s exists here already (peer cluster %s, state %s)", old.Name, old.Peer, old.State)
	}
	src, err := s.connect(ctx, r, old, modePaired)
	if err != nil {
		return nil, fmt.Errorf("--back: %w", err)
	}
	defer src.close()
	l := src.opened
	if l.Peer != r.Caller {
		return nil, fmt.Errorf("--back leads to cluster %s, not to %s", l.Peer, r.Caller)
	}
	other, err := src.readPeerState(ctx, false)
	if err != nil {
		return nil, fmt.Errorf("--back: %w", err)
	}
	if old == nil {
		if other.State != "" && other.State != controller.LinkFollowing {
			return nil, fmt.Errorf("there is no link %s here, and both clusters accept writes", l.Name)
		}
		l.State, l.Epoch = controller.LinkLeading, other.Epoch
	}
	return l.Epoch, s.alter(ctx, controller.AlterLink{Link: l, ValidateOnly: r.DryRun})
}

func (s *Service) delete(ctx context.Context, r *request) (any, error) {
	l, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	mirrors := len(mirrorsOf(s.Quorum.Image(), l.Name))
	if mirrors > 0 && l.State == controller.LinkFollowing && !r.Force {
		return nil, fmt.Errorf("link %s has %d mirrors: keep them with `link switch` or `link promote` first, or pass --delete-mirrors, which deletes their records", l.Name, mirrors)
	}
	f := run.checkLateWrites(ctx, l)
	if run.Forwarding && l.State == controller.LinkFollowing {
		f.object(run.checkNoClients(ctx))
	}
	notes, err := f.verdict(r.IgnoreLateWrites)
	if err != nil {
		return nil, err
	}
	if !r.DryRun {
		b := &backRun{source: run.source}
		b.load(l)
		err = b.abandon(ctx)
		if err != nil {
			return nil, err
		}
		notes = append(notes, b.notes...)
		l = &b.link
	}
	err = s.alter(ctx, controller.AlterLink{Link: controller.Link{Name: l.Name, Version: l.Version}, ValidateOnly: r.DryRun})
	if err == nil && !r.DryRun {
		notes = append(notes, lines(wrapError("warning: delete this topic yourself", s.deleteMarksTopic(ctx)))...)
	}
	return commandResponse(r, append(notes, fmt.Sprintf("link %s is deleted, with %d mirrors", l.Name, mirrors))...), err
}

func mirrorsOf(image *controller.Image, link string) (mirrors []*controller.Topic) {
	for t := range image.Topics() {
		if t.MirroredBy() == link {
			mirrors = append(mirrors, t)
		}
	}
	return mirrors
}
