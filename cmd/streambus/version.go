package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
)

// version is set by the linker when a release is built. Otherwise it is empty, and programVersion finds out.
var version string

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
	return &versionInfo{programVersion(version, info), revision(info), kafkaVersion, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
}

// short returns one word that tells builds apart.
func (v *versionInfo) short() string {
	if v.Version == "dev" && v.Revision != "" {
		return fmt.Sprintf("dev-%.7s", v.Revision)
	}
	return v.Version
}

// programVersion returns the linked version, or that of the module if `go install module@version` built the program. For a build of
// a checkout it returns dev, because the Go toolchain invents a version there that names no release.
func programVersion(linked string, info *debug.BuildInfo) string {
	switch {
	case linked != "":
		return linked
	case revision(info) != "" || info.Main.Version == "" || info.Main.Version == "(devel)":
		return "dev"
	}
	return info.Main.Version
}

// revision is the commit of the checkout that the program was built in; empty if it was built from a module.
func revision(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	return ""
}
