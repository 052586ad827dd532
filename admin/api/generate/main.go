// Command generate compiles the admin API's .proto files to Go, and records each field's number, type and comment in fields.txt, which package
// api embeds. `make proto` runs it; it needs neither protoc nor a network. With -check it fails if generated files are stale.
//
// It rejects removing, renumbering or retyping a recorded field, because that breaks clients. To change an unreleased field, delete its line.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	module = "github.com/streambus/streambus/admin/api"
	fields = "fields.txt"
)

// plugins are tools in go.mod, each with its parameters.
var plugins = [][2]string{{"protoc-gen-go", "module=" + module}, {"protoc-gen-connect-go", "package_suffix,module=" + module}}

func main() {
	dir := flag.String("dir", "admin/api", "folder with streambus/v1/*.proto")
	check := flag.Bool("check", false, "write nothing, and fail if something is stale")
	flag.Parse()
	if err := run(*dir, *check); err != nil {
		fmt.Fprintln(os.Stderr, "proto:", err)
		os.Exit(1)
	}
}

func run(dir string, check bool) error {
	generated, err := generate(dir)
	if err != nil {
		return err
	}
	before, err := os.ReadFile(filepath.Join(dir, fields))
	if err != nil && !os.IsNotExist(err) {
		return err
	}
	if err := checkCompatible(string(before), string(generated[fields])); err != nil {
		return err
	}
	for name, content := range generated {
		path := filepath.Join(dir, name)
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
			continue
		}
		if check {
			return fmt.Errorf("%s is out of date: run make proto", path)
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generate returns the content of each generated file.
func generate(dir string) (map[string][]byte, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "streambus/v1/*.proto"))
	if err != nil || len(paths) == 0 {
		return nil, fmt.Errorf("no .proto files below %s: %v", dir, err)
	}
	request := &pluginpb.CodeGeneratorRequest{}
	for _, path := range paths {
		name, _ := filepath.Rel(dir, path)
		request.FileToGenerate = append(request.FileToGenerate, filepath.ToSlash(name))
	}
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{dir}}),
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(context.Background(), request.FileToGenerate...)
	if err != nil {
		return nil, err
	}
	var lines []string
	seen := map[string]bool{}
	var add func(f protoreflect.FileDescriptor)
	add = func(f protoreflect.FileDescriptor) {
		if seen[f.Path()] {
			return
		}
		seen[f.Path()] = true
		for i := range f.Imports().Len() { // imports must come first
			add(f.Imports().Get(i).FileDescriptor)
		}
		request.ProtoFile = append(request.ProtoFile, protodesc.ToFileDescriptorProto(f))
	}
	for _, f := range files {
		add(f)
		lines = append(lines, linesOf(f)...)
	}
	slices.Sort(lines)
	generated := map[string][]byte{fields: []byte(strings.Join(lines, "\n") + "\n")}
	for _, p := range plugins {
		request.Parameter = &p[1]
		if err := runPlugin(p[0], request, generated); err != nil {
			return nil, fmt.Errorf("%s: %w", p[0], err)
		}
	}
	return generated, nil
}

func runPlugin(name string, request *pluginpb.CodeGeneratorRequest, generated map[string][]byte) error {
	in, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	tool := exec.Command("go", "tool", name)
	tool.Stdin, tool.Stderr = bytes.NewReader(in), os.Stderr
	out, err := tool.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	if response.Error != nil {
		return fmt.Errorf("%s", *response.Error)
	}
	for _, f := range response.File {
		generated[f.GetName()] = []byte(f.GetContent())
	}
	return nil
}

// linesOf returns a line for each method and field: the name, the immutable signature, and after a tab the comment.
func linesOf(f protoreflect.FileDescriptor) (lines []string) {
	comment := func(d protoreflect.Descriptor) string {
		return strings.Join(strings.Fields(f.SourceLocations().ByDescriptor(d).LeadingComments), " ")
	}
	for i := range f.Messages().Len() {
		m := f.Messages().Get(i)
		for j := range m.Fields().Len() {
			d := m.Fields().Get(j)
			lines = append(lines, fmt.Sprintf("%s %d %s\t%s", d.FullName(), d.Number(), typeOf(d), comment(d)))
		}
	}
	for i := range f.Services().Len() {
		s := f.Services().Get(i)
		for j := range s.Methods().Len() {
			m := s.Methods().Get(j)
			lines = append(lines, fmt.Sprintf("%s %s%s %s%s\t%s", m.FullName(), streamed(m.IsStreamingClient()), m.Input().Name(),
				streamed(m.IsStreamingServer()), m.Output().Name(), comment(m)))
		}
	}
	return lines
}

func streamed(is bool) string {
	if is {
		return "stream:"
	}
	return ""
}

func typeOf(d protoreflect.FieldDescriptor) string {
	kind := d.Kind().String()
	switch {
	case d.IsMap():
		return fmt.Sprintf("map:%s:%s", typeOf(d.MapKey()), typeOf(d.MapValue()))
	case d.Message() != nil:
		kind = string(d.Message().FullName())
	}
	switch {
	case d.IsList():
		return "repeated:" + kind
	case d.HasOptionalKeyword():
		return "optional:" + kind
	}
	return kind
}

// checkCompatible returns an error if a field or method of before is not in now.
func checkCompatible(before, now string) error {
	present := map[string]bool{}
	for line := range strings.Lines(now) {
		present[withoutComment(line)] = true
	}
	for line := range strings.Lines(before) {
		if !present[withoutComment(line)] {
			return fmt.Errorf("%q was removed or changed, but v1 allows only additions (if it was never released, remove its line from %s)", withoutComment(line), fields)
		}
	}
	return nil
}

// withoutComment strips a line's comment, which may change.
func withoutComment(line string) string {
	head, _, _ := strings.Cut(line, "\t")
	return head
}
