package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log"
)

func newVerify(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "verify DIR|URL",
		Short: "Check an offline data directory or an object store for corruption",
		Long: `Verifies the checksums, record order and index of a data directory, without modifying it. The exit code is 1 if there
are problems, which include an outdated index. An incomplete write at the end of the log is not corruption;
it is truncated at the next startup.

A gap in the offsets of a partition is a problem if the directory shows that records were lost. Gaps that compaction on
another node could explain are only counted; --gaps lists them.

For an object store (remote.log.storage.url), checks that all tiered and backup objects exist and have the expected
size. --deep also reads and verifies their contents. The cluster can keep running. The result is saved in the store, and
"cluster health" reports it.`,
		Example: `  streambus verify ./data
  streambus verify 's3://bucket/prefix?region=eu-west-1'
  streambus verify /var/lib/streambus -o json`,
		Args: takes(1, 1),
	}
	format := a.read(c)
	digests := c.Flags().Bool("digests", false, "print a checksum of each partition's records, to compare replicas after a clean shutdown")
	gaps := c.Flags().Bool("gaps", false, "list the partitions with offset gaps that are normal only if the topic is or was compacted")
	deep := c.Flags().Bool("deep", false, "object store only: read and verify all objects")
	var keyFlags backupKey
	keyFlags.add(c, "object store only: ")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if strings.Contains(args[0], "://") {
			key, err := keyFlags.read()
			if err != nil {
				return err
			}
			return a.verifyStore(cmd.Context(), args[0], key, *deep, false, f)
		}
		if _, err := os.Stat(args[0]); err != nil {
			return err
		}
		bar := a.progress("B", dataSize(args[0]))
		report, err := log.Verify(&watchedFS{env.System().FS, bar}, args[0])
		bar.Done()
		if err != nil {
			return fmt.Errorf("verify %s: %w", args[0], err)
		}
		v := newVerified(args[0], report)
		v.listGaps = *gaps
		if *digests {
			v.addDigests(report.Digests)
		}
		if err := cli.Print(a.out, f, v); err != nil {
			return err
		}
		if len(v.Problems) > 0 {
			return errSilent
		}
		return nil
	}
	return c
}

type verified struct {
	Directory   string       `json:"directory"`
	Files       int          `json:"files"`
	Frames      int          `json:"frames"`
	Batches     int          `json:"batches"`
	Entries     int          `json:"indexEntries"`
	Logs        int          `json:"logs"`
	Bytes       int64        `json:"bytes"`
	Torn        string       `json:"torn,omitempty"` // where the log ends, if a crash left something unfinished behind it
	Erased      int64        `json:"erasedBytes,omitempty"`
	Quarantined []string     `json:"quarantined,omitempty"`
	Digests     []digest     `json:"digests,omitempty"`
	Gaps        []offsetGaps `json:"gaps,omitempty"`
	Problems    []string     `json:"problems"`

	listGaps bool // the table has a line for each element of Gaps
}

// offsetGaps describes the gaps of one partition that are neither explained nor proven to be a loss.
type offsetGaps struct {
	Partition string `json:"partition"`
	First     int64  `json:"first"` // First and Last are those of the first gap
	Last      int64  `json:"last"`
	Offsets   int64  `json:"offsets"` // in all gaps
}

// digest is a checksum of all batches of one partition.
type digest struct {
	Partition string `json:"partition"` // with the topic's id, because a directory does not store names
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
	Sum       string `json:"crc32c"`
}

func (v *verified) addDigests(of []log.Digest) {
	for _, d := range of {
		v.Digests = append(v.Digests, digest{d.Log.String(), int64(d.First), int64(d.Last), fmt.Sprintf("%08x", d.Sum)})
	}
}

func newVerified(dir string, r log.Report) *verified {
	v := &verified{
		Directory: dir, Files: r.Files, Frames: r.Frames, Batches: r.Batches, Entries: r.Entries, Logs: r.Logs, Bytes: r.Bytes,
		Erased: r.Erased, Torn: r.Torn, Problems: []string{},
	}
	for _, id := range r.Quarantined {
		v.Quarantined = append(v.Quarantined, id.String())
	}
	for _, g := range r.Gaps {
		v.Gaps = append(v.Gaps, offsetGaps{g.Log.String(), int64(g.First), int64(g.Last), g.Offsets})
	}
	for _, p := range r.Problems {
		v.Problems = append(v.Problems, p.Error())
	}
	return v
}

// WriteTable prints one line for each problem, and then a summary.
func (v *verified) WriteTable(w io.Writer) error {
	for _, p := range v.Problems {
		fmt.Fprintln(w, p)
	}
	if v.Torn != "" {
		fmt.Fprintf(w, "the log ends at %s; the incomplete write after it will be truncated at the next startup\n", v.Torn)
	}
	for _, id := range v.Quarantined {
		fmt.Fprintf(w, "in quarantine: %s\n", id)
	}
	for _, d := range v.Digests {
		fmt.Fprintf(w, "%s: %d to %d, %s\n", d.Partition, d.First, d.Last, d.Sum)
	}
	v.writeGaps(w)
	found := "no problems"
	if n := len(v.Problems); n > 0 {
		found = fmt.Sprintf("%d problems", n)
	}
	_, err := fmt.Fprintf(w, "%s: %s in %d files, %d frames, %d batches (%s) of %d partitions, %d index entries\n",
		v.Directory, found, v.Files, v.Frames, v.Batches, operations.FormatBytes(v.Bytes), v.Logs, v.Entries)
	return err
}

func (v *verified) writeGaps(w io.Writer) {
	if len(v.Gaps) == 0 {
		return
	}
	fmt.Fprintf(w, "%d partitions have offset gaps, which are lost records unless the topic (or its source) is or was compacted", len(v.Gaps))
	if !v.listGaps {
		fmt.Fprintln(w, "; list them with --gaps")
		return
	}
	fmt.Fprintln(w, ":")
	for _, g := range v.Gaps {
		fmt.Fprintf(w, "  %s: %d offsets, first %d-%d\n", g.Partition, g.Offsets, g.First, g.Last)
	}
}
