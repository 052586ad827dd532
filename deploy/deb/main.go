// Command deb makes the Debian package of streambus: an ar archive of two tars, without any of Debian's tools. `make deb` runs it in the
// repository's root. It builds nothing: the binary is given to it, and so is the bash completion that this binary prints. What the package
// consists of stands in package.go; debian/ beside it has the scripts, the configuration and the manual page as they are installed.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

func main() {
	p := pack{}
	flag.StringVar(&p.version, "version", "", "version of the package")
	flag.StringVar(&p.arch, "arch", "amd64", "architecture, as Debian calls it")
	flag.StringVar(&p.maintainer, "maintainer", "", "who makes the package: NAME <ADDRESS>")
	flag.StringVar(&p.binary, "binary", "", "path of the program")
	flag.StringVar(&p.completion, "completion", "", "path of its completion for bash")
	seconds := flag.Int64("time", 0, "time of all files, in seconds since 1970, so that the same input makes the same package")
	out := flag.String("out", "bin", "folder for the package")
	flag.Parse()
	p.time = time.Unix(*seconds, 0).UTC()
	path, err := p.write(*out)
	if err != nil {
		fmt.Fprintln(os.Stderr, "deb:", err)
		os.Exit(1)
	}
	fmt.Println(path)
}

// write makes the package in a folder, and returns its path.
func (p *pack) write(folder string) (string, error) {
	if p.version == "" || p.version[0] < '0' || p.version[0] > '9' {
		return "", fmt.Errorf("version %q does not begin with a digit", p.version)
	}
	if p.maintainer == "" || p.binary == "" || p.completion == "" {
		return "", errors.New("-maintainer, -binary and -completion are needed")
	}
	files, err := p.files()
	if err != nil {
		return "", err
	}
	control, err := p.control(files)
	if err != nil {
		return "", err
	}
	var b bytes.Buffer
	b.WriteString("!<arch>\n")
	p.member(&b, "debian-binary", []byte("2.0\n"))
	for _, part := range []struct {
		name  string
		files []file
	}{{"control.tar.gz", control}, {"data.tar.gz", files}} {
		packed, err := p.tar(part.files)
		if err != nil {
			return "", err
		}
		p.member(&b, part.name, packed)
	}
	path := filepath.Join(folder, fmt.Sprintf("streambus_%s_%s.deb", p.version, p.arch))
	return path, os.WriteFile(path, b.Bytes(), 0o644)
}

// member adds a file to an ar archive: a header of 60 bytes, and content of an even length.
func (p *pack) member(b *bytes.Buffer, name string, content []byte) {
	fmt.Fprintf(b, "%-16s%-12d%-6d%-6d%-8o%-10d`\n", name, p.time.Unix(), 0, 0, 0o100644, len(content))
	b.Write(content)
	if len(content)%2 == 1 {
		b.WriteByte('\n')
	}
}

// tar packs files, with the folders that they are in before them.
func (p *pack) tar(files []file) ([]byte, error) {
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	w := tar.NewWriter(zip)
	folders := map[string]bool{}
	var folder func(name string) error
	folder = func(name string) error {
		if folders[name] {
			return nil
		}
		if name != "." {
			if err := folder(filepath.Dir(name)); err != nil {
				return err
			}
			name = "./" + name
		}
		folders[filepath.Clean(name)] = true
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755, ModTime: p.time, Uname: "root", Gname: "root", Format: tar.FormatGNU})
	}
	for _, f := range files {
		if err := folder(filepath.Dir(f.name)); err != nil {
			return nil, err
		}
		h := &tar.Header{Typeflag: tar.TypeReg, Name: "./" + f.name, Mode: f.mode, Size: int64(len(f.content)), ModTime: p.time, Uname: "root", Gname: "root", Format: tar.FormatGNU}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.Close(), zip.Close())
	return b.Bytes(), err
}
