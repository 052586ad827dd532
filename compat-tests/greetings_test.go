package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// greetingsFolder is where setup.sh has put what an example needs.
func greetingsFolder(t *testing.T, language string) string {
	t.Helper()
	out, err := exec.Command("bash", "-c", "source drivers/cache.sh; greetings_folder "+language).Output()
	if err != nil {
		t.Fatal(err)
	}
	folder := strings.TrimSpace(string(out))
	if _, err := os.Stat(filepath.Join(folder, "complete")); err != nil {
		leaveOut(t, "gRPC for %s is not installed: run setup.sh", language)
	}
	return folder
}

// The examples produce and consume over gRPC, with stubs that each language's own tools generate from the .proto files.
func TestGRPCExamples(t *testing.T) {
	parallel(t)
	notKafka(t)
	b := startBroker(t)
	for name, command := range map[string]func(t *testing.T) (command, environment []string){
		"Go": func(*testing.T) ([]string, []string) {
			return []string{"go", "-C", "..", "run", "./docs/examples/greetings", b.admin}, nil
		},
		"Python": func(t *testing.T) ([]string, []string) {
			python, stubs := filepath.Join(greetingsFolder(t, "python"), "bin/python"), t.TempDir()
			protoc := exec.Command(python, "-m", "grpc_tools.protoc", "-I../admin/api", "--python_out="+stubs, "--grpc_python_out="+stubs, "streambus/v1/records.proto", "streambus/v1/error.proto")
			if out, err := protoc.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			return []string{python, "../docs/examples/greetings/greetings.py", b.admin}, []string{"PYTHONPATH=" + stubs}
		},
		"JavaScript": func(t *testing.T) ([]string, []string) {
			return []string{"node", "../docs/examples/greetings/greetings.js", b.admin, "../admin/api"}, []string{"NODE_PATH=" + filepath.Join(greetingsFolder(t, "node"), "node_modules")}
		},
		"Java": func(t *testing.T) ([]string, []string) {
			folder := greetingsFolder(t, "java")
			return []string{"java", "-cp", filepath.Join(folder, "target/classes") + ":" + filepath.Join(folder, "jars/*"), "Greetings", b.admin}, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			args, environment := command(t)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, args[0], args[1:]...)
			cmd.Env = append(os.Environ(), environment...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			for _, want := range []string{"written to partition 0 at offset", "read hello from " + name + "\n", "read goodbye from " + name + "\n"} {
				if !strings.Contains(string(out), want) {
					t.Errorf("%q is not in\n%s", want, out)
				}
			}
		})
	}
}
