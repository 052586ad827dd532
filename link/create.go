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

// connectTimeout limits the first contact with another cluster. It is shorter than a link's request timeout, so that a
// source that cannot reach this cluster has time to report that.
const connectTimeout = 8 * time.Second

// create serves `link create`. It checks everything that the link needs at the source before it changes anything.
func (s *Service) create(ctx context.Context, r *request) (any, error) {
	old := s.Quorum.Image().Link(r.Name)
	if old != nil && !r.Force {
		return nil, fmt.Errorf("link %s exists: use --replace to change its settings or credentials", r.Name)
	}
	src, err := s.connect(ctx, r, old)
	if err != nil {
		return nil, err
	}
	defer src.close()
	l := &src.opened
	l.Standby, l.Paired = src.copiesEverything() && !src.Readable, l.Paired || r.Back != nil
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
		return commandResponse(r, notes...), nil
	}
	if err := s.alter(ctx, controller.AlterLink{Link: *l}); err != nil {
		return nil, err
	}
	return commandResponse(r, append(notes, lines(src.applyTopics(ctx, p))...)...), nil
}

// maxSettings is the max size in bytes of a link's settings and credentials.
const maxSettings = 1 << 20

// connect connects to the cluster that a request describes, and reads its cluster ID. old is the existing link, or nil.
func (s *Service) connect(ctx context.Context, r *request, old *controller.Link) (*source, error) {
	if r.Source == nil {
		return nil, errors.New("the request specifies no source")
	}
	l := controller.Link{Name: r.Name}
	if old != nil {
		l = *old
	}
	r.Settings.From = r.Source.Bootstrap
	settings, _ := json.Marshal(r.Settings) // both were decoded from JSON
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

// firstFetchVersion is the first Fetch version with topic IDs, which keep a re-created topic from being mistaken for
// the old one.
const firstFetchVersion = 13

// checkSource reads everything that the link copies, except records. A topic, ACL or group that cannot be copied is an
// error only for a new link, because it must always be possible to replace an existing link's credentials.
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
		err = errors.Join(append(p.rejected, err, s.checkAuthorizer(ctx, &s.opened))...)
	}
	return p, err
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
	src, err := s.connect(ctx, r, old)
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
	return commandResponse(r, fmt.Sprintf("link %s is deleted, with %d mirrors", l.Name, mirrors)), err
}

func mirrorsOf(image *controller.Image, link string) (mirrors []*controller.Topic) {
	for t := range image.Topics() {
		if t.MirroredBy() == link {
			mirrors = append(mirrors, t)
		}
	}
	return mirrors
}
