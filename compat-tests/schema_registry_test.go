package compat

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func registryClientFolder(t *testing.T, language string) string {
	t.Helper()
	out, err := exec.Command("bash", "-c", "source drivers/registry/folders.sh; registry_folder "+language).Output()
	if err != nil {
		t.Fatal(err)
	}
	folder := strings.TrimSpace(string(out))
	if _, err := os.Stat(filepath.Join(folder, "complete")); err != nil {
		leaveOut(t, "the schema registry client for %s is not installed: run setup.sh", language)
	}
	return folder
}

func TestSchemaRegistryClients(t *testing.T) {
	parallel(t)
	notKafka(t)
	address := freePorts(t, 1)[0]
	b := startBroker(t, "--set", "schema.registry.listener="+address)
	url := "http://" + address
	t.Run("franz-go", func(t *testing.T) { testFranzRegistryClient(t, url) })
	t.Run("confluent-kafka-python", func(t *testing.T) {
		runClient(t, "", registryClientFolder(t, "python")+"/bin/python", "drivers/registry/serializers.py", url)
	})
	t.Run("protobuf-bytes", func(t *testing.T) {
		runClient(t, "", registryClientFolder(t, "python")+"/bin/python", "drivers/registry/protobuf_bytes.py", url, b.addr, b.program)
	})
	t.Run("kafkajs", func(t *testing.T) {
		runClient(t, "", "env", "NODE_PATH="+registryClientFolder(t, "node")+"/node_modules", "node", "drivers/registry/serializers.js", url)
	})
}

func testFranzRegistryClient(t *testing.T, url string) {
	ctx := t.Context()
	client, err := sr.NewClient(sr.URLs(url))
	if err != nil {
		t.Fatal(err)
	}
	const subject = "franz/go"
	created, err := client.CreateSchema(ctx, subject, sr.Schema{Schema: `{"type": "int"}`})
	if err != nil || created.Version != 1 {
		t.Fatalf("CreateSchema: %+v, %v", created, err)
	}
	if got, err := client.SchemaByID(ctx, created.ID); err != nil || got.Schema != `"int"` {
		t.Errorf("SchemaByID: %+v, %v", got, err)
	}
	if got, err := client.LookupSchema(ctx, subject, created.Schema); err != nil || got.ID != created.ID {
		t.Errorf("LookupSchema: %+v, %v", got, err)
	}
	for level, want := range map[sr.CompatibilityLevel]bool{sr.CompatBackward: true, sr.CompatFull: false} {
		if got := client.SetCompatibility(ctx, sr.SetCompatibility{Level: level}, subject)[0]; got.Err != nil || got.Level != level {
			t.Errorf("SetCompatibility: %+v", got)
		}
		if got, err := client.CheckCompatibility(ctx, subject, -1, sr.Schema{Schema: `"long"`}); err != nil || got.Is != want {
			t.Errorf("CheckCompatibility at %v: %+v, %v", level, got, err)
		}
	}
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		if versions, err := client.DeleteSubject(ctx, subject, how); err != nil || len(versions) != 1 {
			t.Errorf("DeleteSubject: %v, %v", versions, err)
		}
	}
	_, err = client.SchemaByID(ctx, created.ID)
	if failure, ok := errors.AsType[*sr.ResponseError](err); !ok || failure.ErrorCode != 40403 {
		t.Errorf("SchemaByID after the delete: %v", err)
	}
}

func registersSchema(t *testing.T, url string) bool {
	client, err := sr.NewClient(sr.URLs(url))
	if err == nil {
		_, err = client.CreateSchema(t.Context(), "hello-value", sr.Schema{Schema: `"string"`})
	}
	return err == nil
}
