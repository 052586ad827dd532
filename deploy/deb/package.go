package main

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// pack is what a package is made of.
type pack struct {
	version, arch, maintainer string
	binary, completion        string // paths
	time                      time.Time
}

// file is one of a package, by its path without a slash in front.
type file struct {
	name    string
	mode    int64
	content []byte
}

const (
	configFile = "etc/streambus/server.properties"
	sources    = "deploy/deb/debian"
)

// files are what the package installs.
func (p *pack) files() ([]file, error) {
	list := []struct {
		name, from string
		mode       int64
		zip        bool
	}{
		{configFile, sources + "/server.properties", 0o640, false},
		{"usr/lib/systemd/system/streambus.service", "deploy/systemd/streambus.service", 0o644, false},
		{"usr/bin/streambus", p.binary, 0o755, false},
		{"usr/share/bash-completion/completions/streambus", p.completion, 0o644, false},
		{"usr/share/doc/streambus/copyright", sources + "/copyright", 0o644, false},
		{"usr/share/lintian/overrides/streambus", sources + "/lintian-overrides", 0o644, false},
		{"usr/share/man/man1/streambus.1.gz", sources + "/streambus.1", 0o644, true},
	}
	var files []file
	for _, f := range list {
		content, err := os.ReadFile(f.from)
		if err != nil {
			return nil, err
		}
		if f.zip {
			content = zipped(content)
		}
		files = append(files, file{f.name, f.mode, content})
	}
	changes := fmt.Sprintf("streambus (%s) unstable; urgency=medium\n\n  * What has changed stands in the commits.\n\n -- %s  %s\n",
		p.version, p.maintainer, p.time.Format(time.RFC1123Z))
	return append(files, file{"usr/share/doc/streambus/changelog.gz", 0o644, zipped([]byte(changes))}), nil
}

// control is what dpkg itself reads.
func (p *pack) control(installed []file) ([]file, error) {
	size, sums := 0, ""
	for _, f := range installed {
		size += (len(f.content) + 1023) / 1024
		if f.name != configFile {
			sums += fmt.Sprintf("%x  %s\n", md5.Sum(f.content), f.name)
		}
	}
	files := []file{
		{"control", 0o644, fmt.Appendf(nil, `Package: streambus
Version: %s
Architecture: %s
Maintainer: %s
Installed-Size: %d
Depends: adduser
Recommends: ca-certificates
Section: net
Priority: optional
Description: broker for the clients and tools of Apache Kafka
 StreamBus speaks Kafka's own protocol, so clients and tools keep working. It
 is one program that needs nothing else to run, and writes to disk before it
 acknowledges. The program is its command line, too.
`, p.version, p.arch, p.maintainer, size)},
		{"conffiles", 0o644, []byte("/" + configFile + "\n")},
		{"md5sums", 0o644, []byte(sums)},
	}
	for _, name := range []string{"postinst", "prerm", "postrm"} {
		content, err := os.ReadFile(filepath.Join(sources, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file{name, 0o755, content})
	}
	return files, nil
}

func zipped(content []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is a valid one, and a buffer takes all
	_, _ = w.Write(content)
	_ = w.Close()
	return b.Bytes()
}
