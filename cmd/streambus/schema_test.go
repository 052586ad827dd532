package main

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
)

const (
	avroAddress = `{"type":"record","name":"Address","fields":[{"name":"city","type":"string"}]}`
	avroOrder   = `{"type":"record","name":"Order","fields":[{"name":"to","type":"Address"}]}`
)

// schemaCluster runs commands against a broker and its registry.
type schemaCluster struct {
	t              *testing.T
	bootstrap, url string
}

func startSchemaCluster(t *testing.T) schemaCluster {
	c, bootstrap := startEmbedded(t, embedded.Options{SchemaRegistry: true})
	return schemaCluster{t, bootstrap, c.SchemaRegistryURL()}
}

// expect checks a command's exit code and a part of its output, in which runs of white space count as one space.
func (c schemaCluster) expect(command, stdin string, wantCode int, want string) string {
	c.t.Helper()
	code, out, errs := call(c.t, stdin, append(strings.Fields(command), c.bootstrap, "--registry="+c.url)...)
	if code != wantCode || !strings.Contains(strings.Join(strings.Fields(out+errs), " "), want) {
		c.t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", command, code, wantCode, want, out, errs)
	}
	return out
}

func (c schemaCluster) ok(command, stdin, want string) string {
	c.t.Helper()
	return c.expect(command, stdin, exitClean, want)
}

func schemaTestFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSchemaCommands(t *testing.T) {
	c := startSchemaCluster(t)
	const s = "a/b?c%"
	c.ok("schema list -o json", "", "[]")
	c.ok("schema register "+s+" "+schemaTestFile(t, "UTF16.AVSC", "\xff\xfe\"\x00i\x00n\x00t\x00\"\x00\r\x00\n\x00"), "", s+" 1 1")
	c.ok("schema register --type avro "+s+" -", `{"type":"int"}`, s+" 1 1")
	c.ok("schema check --type avro "+s+" -", `"long"`, "compatible")
	c.expect("schema check --type avro "+s+" -", `"string"`, exitFailed, "incompatible TYPE_MISMATCH")
	c.expect("schema register --type avro "+s+" -", `"string"`, exitFailed, "TYPE_MISMATCH")
	c.expect("schema register --type avro "+s+" -", "\n", exitFailed, "is empty")
	c.ok("schema config --compatibility none "+s, "", "compatibilityLevel NONE")
	c.ok("schema mode --set readonly", "", "mode READONLY")
	c.expect("schema register --type avro "+s+" -", `"string"`, exitFailed, "42205")
	c.ok("schema mode --reset", "", "mode READWRITE")
	c.ok("schema release", "", "owner external")
	c.ok("schema adopt", "", "owner streambus")
	c.ok("schema register --type avro "+s+" -", `"string"`, s+" 2 2")
	c.ok("schema config --reset "+s, "", "compatibilityLevel BACKWARD")
	c.ok("schema get "+s, "", `"string"`)
	c.ok("schema delete --version 1 "+s, "", s+" 1 false")
	c.ok("schema list --deleted "+s, "", s+" 1 1 AVRO true "+s+" 2 2 AVRO false")
	c.expect("schema delete --version 1 --permanent "+s, "n\n", exitFailed, "nothing was changed")
	c.ok("schema get --id 1", "", `"int"`)
	c.ok("schema delete --version 1 --permanent --yes "+s, "", s+" 1 true")
	c.expect("schema get --id 1", "", exitFailed, "40403")
	c.ok("schema delete "+s, "", s+" 2 false")
	for _, command := range []string{
		"schema get", "schema get s --id 1 --version 1", "schema delete s --version=", "schema register s a.json", "schema register s a.avsc --reference x",
		"schema config --reset --normalize", "schema mode --force", "schema copy", "schema list --registry-user u",
		"produce t", "produce t --value-version 1", "consume t", "consume t --decode all",
	} {
		c.expect(command, "", exitUsage, "")
	}
}

func TestSchemaEncodingInProduceAndConsume(t *testing.T) {
	c := startSchemaCluster(t)
	const value = `{"to":{"city":"Wien"}}`
	for _, f := range []struct{ typ, name, reference, schema, wire string }{
		{"avro", "Address", avroAddress, avroOrder, "\x02\x08Wien"},
		{"protobuf", "a.proto", `message A{optional string city=1;}`, `import "a.proto"; message O{optional A to=1;}`, "\x04\x00\x0a\x06\x0a\x04Wien"},
		{"json", "a.json", `{"type":"object"}`, `{"properties":{"to":{"$ref":"a.json"}}}`, "\x06" + value},
	} {
		with := strings.NewReplacer("TYPE", f.typ, "NAME", f.name).Replace
		must(t, "", "topic", "create", f.typ, "--partitions=1", c.bootstrap)
		c.ok(with("schema register TYPE-address - --type TYPE"), f.reference, "")
		c.ok(with("schema register TYPE-value - --type TYPE --reference NAME=TYPE-address:1"), f.schema, "")
		c.expect(with("produce TYPE --null --value-subject TYPE-value"), value+"\n\n{\"to\":1}\n"+value, exitFailed, "record 3 of the input: value: cannot encode")
		if got := must(t, "", "consume", f.typ, "-e", c.bootstrap); got != "\x00\x00\x00\x00"+f.wire+"\n\n" {
			t.Errorf("%s: the topic has %q", f.typ, got)
		}
		c.ok(with("consume TYPE -e --decode value --format %S:%s;"), "", "22:"+value+";-1:;")
	}
	c.ok(`produce avro --key {"city":"Graz"} --key-subject avro-address`, "plain", "")
	c.ok("consume avro -e --offset 2 --decode key --format %k=%s", "", `{"city":"Graz"}=plain`)
	c.expect("consume avro -e --decode value", "", exitFailed, value+" streambus: decode the value of avro, partition 0, offset 2: no schema id")
	must(t, "", "topic", "create", "checked", "--config=confluent.value.schema.validation=true", c.bootstrap)
	c.expect("produce checked --value-subject avro-value", value, exitFailed, "is not registered under the value subject")
	c.ok("produce json --value-subject json-value", "\n"+value+"\n \r\n"+value+"\n\n", "")
	c.ok("consume json -e --offset 2 --decode value --format %o;", "", "2;3;")
	c.expect("produce json --value-subject json-value", "\n{", exitFailed, "record 2 of the input")
	c.expect("produce avro --value-subject missing", value, exitFailed, "40401")
}

func TestSchemaCopyKeepsIDs(t *testing.T) {
	from, to := startSchemaCluster(t), startSchemaCluster(t)
	for _, prefix := range []string{"", ":.team:"} {
		from.ok("schema register --type avro "+prefix+"z -", avroAddress, "z 1 1")
		from.ok("schema register --type avro --reference Address=z:1 "+prefix+"a -", avroOrder, "a 1 2")
	}
	from.ok("schema register --type protobuf p -", `message M{}`, "p 1 3")
	from.ok("schema register --type avro :.team:gone -", `"int"`, "gone 1 3")
	from.ok("schema delete :.team:gone", "", "")
	from.ok("schema delete :.team:gone --permanent --yes", "", "")
	for _, command := range []string{"delete a", "delete z", "config p --compatibility FULL", "mode p --set READONLY"} {
		from.ok("schema "+command, "", "")
	}
	command := "schema copy --from " + from.url
	to.ok(command+" --dry-run", "", "5 0 2 2 READWRITE true")
	to.ok(command, "", "5 0 2 2 READWRITE false")
	to.ok(command, "", "0 5 0 0 READWRITE false")
	for _, query := range []string{"list", "list --deleted", "list --deleted a", "list --deleted z", "list :.team:a", "list p", "config p", "mode p"} {
		if got, want := to.ok("schema "+query+" -o json", "", ""), from.ok("schema "+query+" -o json", "", ""); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}

	to.ok("schema register --type avro :.team:new -", `"long"`, "new 1 4")
	to.ok("schema register --type avro own -", `"int"`, "own 1 4")
	from.ok("schema register --type avro y -", `"long"`, "y 1 4")
	from.ok("schema register --type avro b -", `"bytes"`, "b 1 5")
	to.expect(command, "", exitFailed, "nothing was copied: id 4")
	to.expect("schema get b", "", exitFailed, "40401")
}

func TestSchemaMigrationListsInvalidSchemasFirst(t *testing.T) {
	from, to := startSchemaCluster(t), startSchemaCluster(t)
	must(t, "", "topic", "create", "_schemas", "--partitions=1", from.bootstrap)
	must(t, `{"keytype":"SCHEMA","subject":"bad","version":1,"magic":1}|{"id":1,"schema":"{"}
		{"keytype":"SCHEMA","subject":"bad","version":2,"magic":1}|{"id":2,"schema":"1"}
		{"keytype":"SCHEMA","subject":"partial","version":1,"magic":1}|{"id":3,"schemaType":"JSON","schema":"{\"$ref\":\"other\"}"}`,
		"produce", "_schemas", "--key-separator=|", from.bootstrap)
	command := "schema copy --from " + from.url
	to.expect(command+" --dry-run", "", exitFailed, "version 1 of bad (id 1): invalid JSON")
	to.expect(command, "", exitFailed, "version 2 of bad (id 2)")
	to.ok("schema mode", "", "READWRITE")
	from.expect("schema adopt", "", exitFailed, "version 2 of bad (id 2)")
	from.ok("schema adopt --force", "", "version 1 of partial (id 3)")
	from.ok("schema delete bad", "", "")
	from.ok("schema delete bad --permanent --yes", "", "")
	from.ok("schema config --validate-new-schemas=false --validate-fields", "", "")
	to.ok(command, "", "Warning: version 1 of partial (id 3)")
	to.ok("schema config", "", "validateFields true validateNewSchemas false")
}

// refusing returns the cluster behind a proxy that answers some paths of its registry with 403.
func (c schemaCluster) refusing(path string) schemaCluster {
	target, err := url.Parse(c.url)
	if err != nil {
		c.t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(target))
	mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	server := httptest.NewServer(mux)
	c.t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func TestSchemaCopyFailsWithoutGivingIDsAway(t *testing.T) {
	from, to := startSchemaCluster(t), startSchemaCluster(t)
	const command = "schema copy --from "
	to.expect(command+to.url+"/", "", exitUsage, "also the destination")
	to.expect(command+from.url, "", exitFailed, "no subjects")
	for _, name := range []string{"int", "long", "bytes"} {
		from.ok("schema register --type avro "+name+" -", `"`+name+`"`, "")
	}
	from.ok("schema delete bytes", "", "")
	from.ok("schema delete bytes --permanent --yes", "", "")
	to.expect(command+from.refusing("/schemas/ids/3").url, "", exitFailed, "schema 3 is not readable")
	to.refusing("/subjects/long/").expect(command+from.url, "", exitFailed, "stays in IMPORT mode")
	to.expect("schema register --type avro own -", `"string"`, exitFailed, "42205")
	to.refusing("DELETE /").expect(command+from.url, "", exitFailed, "delete the placeholder")
	to.ok(command+from.url, "", "still in IMPORT mode")
	to.ok("schema mode --set READWRITE", "", "")
	to.expect("schema get --id 3", "", exitFailed, "40403")
	to.ok("schema register --type avro own -", `"string"`, "own 1 4")
}

func TestSchemaCommandsAuthenticateAndReadAllPages(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user+":"+password != "u:secret" && r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, _ = io.WriteString(w, "["+map[string]string{"0": `"a"`, "1": `"b"`}[r.URL.Query().Get("offset")]+"]")
	}))
	defer server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	list, secret := "schema list --registry-tls-ca "+schemaTestFile(t, "ca.pem", string(ca)), schemaTestFile(t, "secret", "secret\r\n")
	c := schemaCluster{t, "-b=" + server.Listener.Addr().String(), server.URL}
	c.expect(list, "", exitFailed, "401")
	c.ok(list+" --registry-user u --registry-password-file "+secret, "", "SUBJECT a b")
	c.ok(list+" --registry-token-file "+secret, "", "SUBJECT a b")
}

func TestSchemaRegistryDefaultsToTheBootstrapHost(t *testing.T) {
	t.Setenv("STREAMBUS_REGISTRY", "")
	for want, cluster := range map[string]operations.Target{
		"http://[::1]:8081":      {Bootstrap: []string{"[::1]:9092"}},
		"https://localhost:8081": {Bootstrap: []string{"localhost"}, TLS: operations.TLS{Enabled: true}},
	} {
		if got, _ := (&registryFlags{name: "registry"}).address(cluster); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
