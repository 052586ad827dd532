package kafkatools

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

const metadataVersion = "metadata.version"

// releaseFeature is a feature of Kafka with the metadata.version at which each of its levels becomes the default.
type releaseFeature struct {
	name     string
	since    []int16 // for the levels 1, 2, ...
	requires int16   // the metadata.version that a level above 0 depends on; 0: none
}

// releaseFeatures are in the order in which Kafka prints them.
var releaseFeatures = []releaseFeature{
	{name: "kraft.version", since: []int16{21}},
	{name: "transaction.version", since: []int16{24, 24}},
	{name: "group.version", since: []int16{22}},
	{name: "eligible.leader.replicas.version", since: []int16{26}, requires: 23},
	{name: "share.version", since: []int16{28, 31}},
	{name: "streams.version", since: []int16{29}},
}

func (f releaseFeature) defaultLevel(metadata int16) (level int16) {
	for _, since := range f.since {
		if since <= metadata {
			level++
		}
	}
	return level
}

// releaseLevels returns the levels of a release. An upgrade leaves out the features that are off in it.
func releaseLevels(metadata int16, withDisabled bool) map[string]int16 {
	levels := map[string]int16{metadataVersion: metadata}
	for _, f := range releaseFeatures {
		if level := f.defaultLevel(metadata); level > 0 || withDisabled {
			levels[f.name] = level
		}
	}
	return levels
}

// levelName prints a level of metadata.version as its release.
func levelName(feature string, level int16) string {
	if feature != metadataVersion {
		return fmt.Sprint(level)
	}
	if name, ok := operations.MetadataReleases()[level]; ok {
		return name
	}
	return fmt.Sprint("UNKNOWN ", level)
}

// parseRelease returns the metadata.version that an option names, or the latest without the option. 4.0 and 4.0.1 stand for the last
// version of 4.0.
func parseRelease(r *optionReader, option string) int16 {
	releases := operations.MetadataReleases()
	levels := sortedKeys(releases)
	text := r.text(option, releases[levels[len(levels)-1]])
	segments := strings.Split(text, ".")
	wanted := strings.Join(segments[:min(2, len(segments))], ".")
	names := make([]string, len(levels))
	for i, level := range slices.Backward(levels) {
		names[i] = releases[level]
		if names[i] == wanted || strings.HasPrefix(names[i], wanted+"-") {
			return level
		}
	}
	r.fail(terse("Unknown metadata.version '%s'. Supported metadata.version are: %s", text, strings.Join(names, ", ")))
	return 0
}

func printVersionMapping(w io.Writer, metadata int16, name string) error {
	fmt.Fprintf(w, "%s=%d (%s)\n", metadataVersion, metadata, operations.EscapeControl(name))
	for _, f := range releaseFeatures {
		fmt.Fprintf(w, "%s=%d\n", f.name, f.defaultLevel(metadata))
	}
	return nil
}

func printFeatureDependencies(w io.Writer, features []string) error {
	for _, text := range features {
		name, level, err := parseFeatureLevel(text)
		release := operations.MetadataReleases()[level]
		i := slices.IndexFunc(releaseFeatures, func(f releaseFeature) bool { return f.name == name })
		switch {
		case err != nil:
			return err
		case name == metadataVersion && release == "":
			return terse("Unknown metadata.version %d", level)
		case name == metadataVersion:
			fmt.Fprintf(w, "%s=%d (%s) has no dependencies.\n", name, level, release)
		case i < 0:
			return terse("Unknown feature: %s", name)
		case level < 0 || int(level) > len(releaseFeatures[i].since):
			return terse("No feature:%s with feature level %d", name, level)
		case level == 0 || releaseFeatures[i].requires == 0:
			fmt.Fprintf(w, "%s=%d has no dependencies.\n", name, level)
		default:
			required := releaseFeatures[i].requires
			fmt.Fprintf(w, "%s=%d requires:\n    %s=%d (%s)\n", name, level, metadataVersion, required, levelName(metadataVersion, required))
		}
	}
	return nil
}
