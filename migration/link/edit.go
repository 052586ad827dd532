package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/wire"
)

// edit serves `link alter`. It changes the settings in r.Changed, and keeps everything that the request does not name.
func (s *Service) edit(ctx context.Context, r *request) (any, error) {
	old, _, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	given := r.Settings
	r.Settings = storedOf(old).LinkSettings
	r.Settings.Readable = false // it would name a mode
	from, to := settingsByFlag(&given), settingsByFlag(&r.Settings)
	for _, flag := range r.Changed {
		if !to[flag].IsValid() {
			return nil, fmt.Errorf("a link has no setting %.40q", flag)
		}
		to[flag].Set(from[flag])
	}
	if r.Source == nil && json.Unmarshal([]byte(old.Secret.Reveal()), &r.Source) != nil {
		return nil, errNoCredentials
	}
	return s.configure(ctx, r, old)
}

// settingsByFlag returns the fields of the settings by the names of their flags, without the mode.
func settingsByFlag(settings *wire.LinkSettings) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	value := reflect.ValueOf(settings).Elem()
	for i := range value.NumField() {
		name, _, _ := strings.Cut(value.Type().Field(i).Tag.Get("json"), ",")
		fields[strings.ReplaceAll(name, "_", "-")] = value.Field(i)
	}
	delete(fields, "readable")
	delete(fields, "forwarding")
	return fields
}

// describeChanges lists the differences between two versions of a link.
func describeChanges(old, next *controller.Link) (notes []string) {
	text := func(v reflect.Value) string {
		if v.IsZero() {
			return "unset"
		}
		return fmt.Sprintf("%.200s", fmt.Sprint(v))
	}
	before := settingsByFlag(new(storedOf(old).LinkSettings))
	for flag, after := range settingsByFlag(new(storedOf(next).LinkSettings)) {
		if !reflect.DeepEqual(before[flag].Interface(), after.Interface()) {
			notes = append(notes, fmt.Sprintf("--%s changes from %s to %s", flag, text(before[flag]), text(after)))
		}
	}
	slices.Sort(notes)
	if !old.Secret.Equal(next.Secret) {
		notes = append(notes, "the source's addresses, TLS and SASL settings are replaced")
	}
	if modeOf(old) != modeOf(next) {
		notes = append(notes, fmt.Sprintf("--mode changes from %s to %s", modeOf(old), modeOf(next)))
	}
	if !old.Standby && next.Standby {
		notes = append(notes, "warning: this cluster's own consumers now use the source, and a switch deletes the offsets that the source lacks")
	}
	if old.Standby && !next.Standby {
		notes = append(notes, "warning: this cluster now serves new clients itself: their writes fail, and a group with members in both clusters processes records twice")
	}
	return notes
}

// excludedMirrors returns the mirrors that the link's filters no longer select. They are copied until they are deleted,
// because a mirror that stayed behind would become an incomplete topic in a switchover.
func (s *source) excludedMirrors() []*controller.Topic {
	return slices.DeleteFunc(mirrorsOf(s.Quorum.Image(), s.opened.Name), func(t *controller.Topic) bool {
		return s.topics.selects(s.sourceName(t.Name))
	})
}

// checkExclusions rejects a `link alter` that excludes existing mirrors without deleting them. It also rejects the
// deletion of a mirror whose topic the source no longer has, which may be the only copy.
func (s *source) checkExclusions(ctx context.Context, r *request, f *findings) {
	mirrors := s.excludedMirrors()
	if len(mirrors) == 0 {
		return
	}
	var names []string
	for _, t := range mirrors {
		names = append(names, t.Name)
	}
	if !r.DeleteMirrors {
		if slices.Contains(r.Changed, "topics") || slices.Contains(r.Changed, "exclude-topics") {
			f.object(fmt.Errorf("the filter excludes the mirrors %s: add --delete-mirrors, which deletes their records in this cluster", listOf(names)))
		}
		f.note("excluded topics are copied until you delete their mirrors (%s): run `streambus link alter %s --delete-mirrors`", listOf(names), s.opened.Name)
		return
	}
	f.note("these mirrors are deleted: %s", listOf(names))
	m, err := s.metadata(ctx, nil)
	if err != nil {
		f.object(err)
		return
	}
	exists := map[[16]byte]bool{}
	for _, t := range m.Topics {
		exists[t.TopicID] = true
	}
	for _, t := range mirrors {
		if !exists[t.Origin.SourceID] {
			f.object(fmt.Errorf("the source no longer has the topic of mirror %s: if you do not need its records, run `streambus link recopy %[1]s --force`", t.Name))
		}
	}
}

// deleteExcludedMirrors must be called after the link's filters are stored.
func (s *source) deleteExcludedMirrors(ctx context.Context) error {
	// A broker that has responded runs the link with the new filters, so it does not create the mirrors again.
	if err := s.gather(ctx).unreachable; err != nil {
		return err
	}
	var c controller.DeleteTopics
	for _, t := range s.excludedMirrors() {
		c.Topics = append(c.Topics, controller.DeleteTopic{ID: t.ID})
	}
	if len(c.Topics) == 0 {
		return nil
	}
	results, err := submit[[]controller.DeleteTopicResult](ctx, s.Service, c)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	return err
}
