// Package bundle writes the archive of a support bundle, so that the console and the command `debug bundle` give the same file.
// It never collects or redacts anything: package admin/rpc does, and the callers pass its files to Write.
package bundle

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"slices"
	"strings"
	"time"
)

// File is one file in a bundle.
type File struct {
	Name    string // a path within the bundle
	Content []byte
}

// Name returns the file name for a bundle created at now.
func Name(now time.Time) string {
	return "streambus-bundle-" + now.UTC().Format("20060102-150405") + ".tar.gz"
}

// Write writes files as a tar.gz. Items that could not be collected are listed in missing.txt.
func Write(w io.Writer, collected []File, missing []string, now time.Time) error {
	if len(missing) > 0 {
		collected = append(slices.Clip(collected), File{"missing.txt", []byte(strings.Join(missing, "\n") + "\n")})
	}
	zip := gzip.NewWriter(w)
	files := tar.NewWriter(zip)
	for _, f := range collected {
		if err := files.WriteHeader(&tar.Header{Name: "streambus-bundle/" + f.Name, Mode: 0o600, Size: int64(len(f.Content)), ModTime: now}); err != nil {
			return err
		}
		if _, err := files.Write(f.Content); err != nil {
			return err
		}
	}
	return errors.Join(files.Close(), zip.Close())
}
