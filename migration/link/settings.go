package link

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/text/regex"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
)

// settings are validated wire.LinkSettings, with compiled filters.
type settings struct {
	wire.LinkSettings
	topics, groups filter
	standby        bool   // controller.Link.Standby
	user           string // the link's user at the source, for error messages
	usesIAM        bool   // the source authorizes the link by an IAM policy, not by ACLs
}

// filter selects names. A nil include matches every name, and a nil exclude matches none.
type filter struct {
	include, exclude *regexp.Regexp
	internal         bool // the coordinators' topics are always selected
}

func (f filter) selects(name string) bool {
	return f.internal && kafkaproto.InternalTopic(name) || (f.include == nil || f.include.MatchString(name)) && (f.exclude == nil || !f.exclude.MatchString(name))
}

// filterLimits allow a filter to list thousands of names.
var filterLimits = regex.Limits{Bytes: 1 << 20, Expansion: 100_000}

// minBandwidth is the lowest bandwidth limit. It keeps the throttle time after a 1 MB batch below two minutes.
const minBandwidth = 10_000

func newSettings(given wire.LinkSettings) (settings, error) {
	var errs []error
	compile := func(text string) *regexp.Regexp {
		if text == "" {
			return nil
		}
		whole, err := filterLimits.CompileWhole(text)
		errs = append(errs, err)
		return whole.Regexp
	}
	s := settings{
		LinkSettings: given,
		topics:       filter{compile(given.Topics), compile(given.ExcludeTopics), given.Forwarding},
		groups:       filter{compile(given.Groups), compile(given.ExcludeGroups), false},
	}
	for _, part := range s.Skip {
		if !slices.Contains(wire.LinkParts, part) {
			errs = append(errs, fmt.Errorf("--skip takes %s, not %q", strings.Join(wire.LinkParts, ", "), part))
		}
	}
	if controller.ValidateTopicName(s.Rename+"x") != nil {
		errs = append(errs, fmt.Errorf("--rename: %q is not a valid topic name prefix", s.Rename))
	}
	if s.Bandwidth != 0 && s.Bandwidth < minBandwidth {
		errs = append(errs, fmt.Errorf("--bandwidth must be 0 or at least %d bytes per second", minBandwidth))
	}
	if s.Replicas < 0 {
		errs = append(errs, errors.New("--replicas must not be negative"))
	}
	return s, errors.Join(errs...)
}

func (s *settings) copies(part string) bool { return !slices.Contains(s.Skip, part) }

// isPartial reports whether a link filters or renames what it copies.
func isPartial(s *wire.LinkSettings) bool {
	return cmp.Or(s.Topics, s.ExcludeTopics, s.Groups, s.ExcludeGroups, s.Rename) != ""
}

// sharesNames reports whether the names of topics and groups mean the same in both clusters. That holds for a standby
// with filters too, because it has no topics of its own.
func (s *settings) sharesNames() bool { return s.standby || !isPartial(&s.LinkSettings) }

// sourceName returns the name of a mirror topic at the source.
func (s *settings) sourceName(mirror string) string { return strings.TrimPrefix(mirror, s.Rename) }
