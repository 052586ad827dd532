package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/link/wire"
)

// connectTimeout limits the first contact with another cluster. It is below the time for which a link waits for a response, so that a source can say
// that it does not reach this cluster.
const connectTimeout = 8 * time.Second

// create checks all that the link will need at the source before it changes anything.
func (s *Service) create(ctx context.Context, r *request) (any, error) {
	old := s.Quorum.Image().Link(r.Name)
	if old != nil && !r.Force {
		return nil, fmt.Errorf("link %s exists: use --replace to change its settings or credentials", r.Name)
	}
	src, err := s.reach(ctx, r, old)
	if err != nil {
		return nil, err
	}
	defer src.close()
	l := &src.opened
	l.Standby, l.Paired = src.whole() && !src.Readable, l.Paired || r.Back != nil
	if old == nil {
		l.State = controller.LinkFollowing
	}
	if err := src.checkMode(old); err != nil {
		return nil, err
	}
	if err := s.alter(ctx, controller.AlterLink{Link: *l, ValidateOnly: true}); err != nil {
		return nil, err
	}
	p := &plan{}
	if l.State == controller.LinkFollowing {
		if p, err = src.checkSource(ctx, old == nil); err != nil {
			return nil, err
		}
	}
	if r.Back != nil {
		if err := src.requestPairing(ctx, r, old == nil || !old.Paired); err != nil {
			return nil, err
		}
	}
	notes := []string{fmt.Sprintf("link %s (%s) copies %d topics of cluster %s", l.Name, modeOf(l), p.selected, l.Peer)}
	if l.State != controller.LinkFollowing {
		notes[0] = fmt.Sprintf("link %s has the new settings", l.Name)
	} else if p.selected == 0 {
		notes = append(notes, "no matching topic is visible to the link's user, who needs Read and DescribeConfigs on them")
	}
	if r.DryRun {
		return done(r, notes...), nil
	}
	if err := s.alter(ctx, controller.AlterLink{Link: *l}); err != nil {
		return nil, err
	}
	return done(r, append(notes, lines(src.applyTopics(ctx, p))...)...), nil
}

// maxSettings limits the bytes of settings and credentials.
const maxSettings = 1 << 20

// reach opens the connection that a request describes, and finds out the id of the cluster there. old may be nil.
func (s *Service) reach(ctx context.Context, r *request, old *controller.Link) (*source, error) {
	if r.Source == nil {
		return nil, errors.New("the request names no source")
	}
	l := controller.Link{Name: r.Name}
	if old != nil {
		l = *old
	}
	r.Settings.From = r.Source.Bootstrap
	settings, _ := json.Marshal(r.Settings) // both were JSON before
	secret, _ := json.Marshal(r.Source)
	if len(settings)+len(secret) > maxSettings {
		return nil, fmt.Errorf("settings and certificates have more than %d bytes", maxSettings)
	}
	l.Settings, l.Secret = string(settings), config.NewSecret(string(secret))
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

func (s *source) checkMode(old *controller.Link) error {
	var before wire.LinkSettings
	switch l := &s.opened; {
	case l.Paired && (!l.Standby || !s.copies("groups")):
		return errors.New("paired clusters copy all topics and groups, and only one serves clients: --back cannot be combined with a filter, --rename, --readable or --skip groups")
	case old == nil:
	case json.Unmarshal([]byte(old.Settings), &before) == nil && before.Rename != s.Rename:
		return fmt.Errorf("the mirrors of link %s have the prefix %q, which can't be changed", l.Name, before.Rename)
	case l.Paired && !old.Paired && old.State != controller.LinkFollowing:
		return fmt.Errorf("link %s is %s: only a link that is still mirroring can be paired", l.Name, old.State)
	}
	return nil
}

// firstFetchVersion names topics by id, so that a topic that was re-created can't be taken for the old one.
const firstFetchVersion = 13

// checkSource reads all that the link copies, but for records. A topic that can't be copied rejects a new link only: one that exists must be able to
// get new credentials.
func (s *source) checkSource(ctx context.Context, isNew bool) (*plan, error) {
	versions, err := maxVersions(ctx, s)
	if err != nil {
		return nil, err
	}
	if versions[kmsg.Fetch] < firstFetchVersion {
		return nil, errors.New("the source does not fetch by topic ids: a link needs Apache Kafka 3.1 or later")
	}
	p, err := s.planTopics(ctx)
	if err != nil {
		return nil, err
	}
	_, err = s.readRules(ctx)
	if err == nil && s.copiesOffsets() {
		_, _, err = s.groupReader().readGroups(ctx)
	}
	if err == nil {
		_, err = s.groupReader().readGroupConfigs(ctx)
	}
	if isNew {
		err = errors.Join(append(p.refused, err, s.checkAuthorizer(ctx, &s.opened))...)
	}
	return p, err
}

// requestPairing has the source store the same link, with the way back. A link that is paired for the first time takes the source's epoch.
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

// pair answers requestPairing with the link's epoch.
func (s *Service) pair(ctx context.Context, r *request) (any, error) {
	old := s.Quorum.Image().Link(r.Name)
	if old != nil && (old.Peer != r.Caller || !r.Force && old.State != controller.LinkLeading) {
		return nil, fmt.Errorf("link %s exists here already (peer cluster %s, state %s)", old.Name, old.Peer, old.State)
	}
	src, err := s.reach(ctx, r, old)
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
	l.Standby, l.Paired = true, true
	return l.Epoch, s.alter(ctx, controller.AlterLink{Link: l, ValidateOnly: r.DryRun})
}

func (s *Service) delete(ctx context.Context, r *request) (any, error) {
	l, _, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	mirrors := len(mirrorsOf(s.Quorum.Image(), l.Name))
	if mirrors > 0 && l.State == controller.LinkFollowing && !r.Force {
		return nil, fmt.Errorf("link %s has %d mirrors: keep them with `link switch` or `link promote` first, or pass --delete-mirrors, which deletes their records", l.Name, mirrors)
	}
	err = s.alter(ctx, controller.AlterLink{Link: controller.Link{Name: l.Name, Version: l.Version}, ValidateOnly: r.DryRun})
	return done(r, fmt.Sprintf("link %s is deleted, with %d mirrors", l.Name, mirrors)), err
}

func mirrorsOf(image *controller.Image, link string) (mirrors []*controller.Topic) {
	for t := range image.Topics() {
		if t.MirroredBy() == link {
			mirrors = append(mirrors, t)
		}
	}
	return mirrors
}
