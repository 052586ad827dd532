package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

const previousReleaseFile = "controller/quorum/mixed_releases.go"

var (
	previousReleaseConstant = regexp.MustCompile(`previousRelease +release = (\d+)`)
	fallbackMark            = regexp.MustCompile(`^// Fallback for release (\S+):`)
)

func TestFallbacksServeOnlyThePreviousRelease(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root(t), previousReleaseFile))
	constant := previousReleaseConstant.FindSubmatch(text)
	if constant == nil {
		t.Fatalf("%s does not declare previousRelease (%v)", previousReleaseFile, err)
	}
	previous := "0." + string(constant[1]) + ".0"
	for _, s := range slices.Concat(sources(t), parseFolder(t, "deploy/operator")) {
		for _, group := range s.file.Comments {
			for _, comment := range group.List {
				if mark := fallbackMark.FindStringSubmatch(comment.Text); mark != nil && mark[1] != previous {
					t.Errorf("%s is a fallback for release %s, but nodes mix only with %s: delete it with its tests", s.at(comment), mark[1], previous)
				}
			}
		}
	}
}
