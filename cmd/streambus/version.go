package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
)

// versionFile names the release. The packages, the image and goreleaser read the same file, and a test compares the chart and the upgrade
// notes with it.
//
//go:embed VERSION
var versionFile string

// Set by the linker. Both may be empty.
var (
	version string // a packager's own name for the release
	commit  string // for builds without version control information
)

// kafkaVersion is the release whose protocol is served.
const kafkaVersion = "4.4.0"

type versionInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Kafka    string `json:"kafka"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// WriteTable prints one line.
func (v *versionInfo) WriteTable(w io.Writer) error {
	revision := ""
	if v.Revision != "" {
		revision = ", revision " + v.Revision
	}
	_, err := fmt.Fprintf(w, "streambus %s (compatible with Apache Kafka %s, %s, %s%s)\n", v.Version, v.Kafka, v.Go, v.Platform, revision)
	return err
}

func newVersion(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:               "version",
		Short:             "Show the version",
		Example:           "  streambus version\n  streambus version -o json",
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	format := a.read(c)
	c.RunE = func(*cobra.Command, []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, readVersion())
	}
	return c
}

// addVersionFlag makes --version print what the version command does.
func addVersionFlag(a *app, root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "show the version")
	run := root.RunE
	root.RunE = func(c *cobra.Command, args []string) error {
		if *wanted {
			return readVersion().WriteTable(a.out)
		}
		return run(c, args)
	}
}

func readVersion() *versionInfo {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return &versionInfo{
		Version:  cmp.Or(version, strings.TrimSpace(versionFile)),
		Revision: cmp.Or(commit, revision(info)),
		Kafka:    kafkaVersion,
		Go:       runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
}

// short returns one word that tells builds apart: development builds share a release name, so they add the commit.
func (v *versionInfo) short() string {
	if strings.HasSuffix(v.Version, "-dev") && v.Revision != "" {
		return fmt.Sprintf("%s+%.7s", v.Version, v.Revision)
	}
	return v.Version
}

// pseudoVersion matches the module version that Go gives to a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// revision returns the commit that the Go toolchain has recorded, for a checkout or for `go install module@commit`. It may be empty.
func revision(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	if match := pseudoVersion.FindStringSubmatch(info.Main.Version); match != nil {
		return match[1]
	}
	return ""
}
