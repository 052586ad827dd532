package arch

import (
	"slices"
	"strings"
	"testing"
)

// modules are the third-party modules that production code may import, and where. An empty list of packages means anywhere.
// A new row is a decision: say what the module saves us from writing.
var modules = map[string]struct {
	in     []string
	reason string
}{
	"github.com/twmb/franz-go/pkg/kmsg":       {nil, "the protocol's messages"},
	"github.com/twmb/franz-go/pkg/kbin":       {nil, "the protocol's primitive types"},
	"github.com/twmb/franz-go/pkg/kgo":        {[]string{"admin/cli", "admin/bench", "test/bench", "cmd/streambus", "admin", "migration/link", "internal/schema/client", "admin/internal/delivery"}, "a client: the admin API speaks to its own node through one, as its users, and links to other clusters"},
	"github.com/twmb/franz-go/pkg/kadm":       {[]string{"admin/operations", "admin/cli", "admin/bench", "test/bench", "cmd/streambus"}, "an admin client"},
	"github.com/twmb/franz-go/pkg/kerr":       {[]string{"admin/operations", "admin/cli", "admin/bench", "test/bench", "cmd/streambus", "admin/internal/delivery", "internal/extension", "internal/network/rawconn"}, "the client's error names; servers have kafkaproto.Error"},
	"github.com/twmb/franz-go/pkg/sasl":       {[]string{"admin/operations", "admin/cli", "admin/bench", "test/bench", "security/kerberos", "security/nodes", "internal/testing/kerberostest", "internal/network/clientconfig", "security/mskiam", "internal/network/rawconn", "migration/link/wire"}, "logging in, for clusters that ask for it"},
	"github.com/go-jose/go-jose":              {[]string{"security/jwks"}, "signatures of tokens"},
	"github.com/hashicorp/raft":               {[]string{"controller/quorum"}, "consensus; everyone else knows only the quorum"},
	"github.com/hashicorp/go-hclog":           {[]string{"controller/quorum"}, "raft's logger, turned into slog"},
	"github.com/tidwall/btree":                {[]string{"controller", "admin/registry/internal/state"}, "persistent maps of the metadata and registry images"},
	"github.com/cockroachdb/pebble":           {[]string{"log/internal/index", "controller/quorum", "internal/system/env", "internal/disk/pebbledb"}, "the index and raft's store"},
	"github.com/klauspost/compress":           {[]string{"kafkaproto", "admin/telemetry", "iceberg/internal/datafile", "node/internal/multiplex"}, "gzip, snappy, zstd: one place that knows codecs; telemetry compresses pages of metrics, and datafile those of Parquet"},
	"github.com/parquet-go/parquet-go":        {[]string{"iceberg/internal/datafile", "iceberg/internal/parquettest"}, "Parquet's metadata and level encoding. iceberg-go would add 6.6 MB to the binary, because even its root package imports Arrow"},
	"github.com/golang/snappy":                {[]string{"kafkaproto"}, "validation of produced snappy, without S2's extensions; Pebble links it anyway"},
	"github.com/pierrec/lz4":                  {[]string{"kafkaproto"}, "lz4"},
	"github.com/pavlo-v-chernykh/keystore-go": {[]string{"security/certs"}, "Java's old key stores"},
	"github.com/spf13/cobra":                  {[]string{"cmd/streambus"}, "the command line; cli has no flags"},
	"github.com/spf13/pflag":                  {[]string{"cmd/streambus"}, "cobra's flags"},
	"github.com/prometheus/client_golang":     {[]string{"admin/telemetry"}, "metrics; lower layers fire events"},
	"github.com/zeebo/xxh3":                   {[]string{"controller", "groups/topics", "node/internal/replicacheck"}, "the hash that Kafka has in the records of groups; fingerprints of records and metadata"},
	"github.com/google/pprof":                 {[]string{"admin/internal/profiles"}, "subtracting profiles"},
	"github.com/twmb/avro":                    {[]string{"admin/schemas", "internal/schema/formats", "iceberg/internal", "test/bench/compare"}, "values of Avro; 1.3 MB of the binary"},
	"google.golang.org/protobuf":              {[]string{"admin/telemetry", "admin", "internal/schema/formats", "iceberg/internal/translate"}, "the wire format of what clients push, and of the admin API"},
	"github.com/santhosh-tekuri/jsonschema":   {[]string{"internal/schema/formats"}, "compiles JSON Schemas and validates values"},
	"connectrpc.com/connect":                  {[]string{"admin", "docs/examples", "admin/bench", "test/bench"}, "gRPC, gRPC-Web and Connect for the admin API"},
	"github.com/bufbuild/protocompile":        {[]string{"admin/api/generate", "internal/schema/formats"}, "reads .proto files without protoc; 2 MB of the binary"},
	"github.com/HdrHistogram/hdrhistogram-go": {[]string{"admin/bench", "test/bench"}, "latency percentiles"},
	"software.sslmate.com/src/go-pkcs12":      {[]string{"admin/cli"}, "writing stores that Java reads"},
	"golang.org/x/sync/semaphore":             {[]string{"objstore"}, "limits on the bytes of concurrent transfers, and on the calls of a directory store"},
	"golang.org/x/sync/singleflight":          {[]string{"node/internal/multiplex"}, "one dial for all who wait"},
	"golang.org/x/sync/errgroup":              {nil, "fan-outs with a limit on concurrency"},
	"golang.org/x/sys":                        {[]string{"internal/system/env", "internal/system/rawcall", "internal/system/resources", "internal/network/socket", "broker", "test/bench/compare", "test/bench/availability", "test/bench/internal"}, "pwritev, fallocate, sendfile, CPU clocks, seccomp"},
	"golang.org/x/net":                        {[]string{"node", "cmd"}, "limits the connections of the admin port during the start; encodes a DNS query that bypasses /etc/hosts"},
	"golang.org/x/text":                       {[]string{"internal/text/textfile", "internal/config"}, "UTF-16, UTF-32 and Latin-1"},
	"golang.org/x/term":                       {[]string{"admin/cli", "cmd/streambus"}, "terminal detection and password prompts"},
	"github.com/jcmturner/gokrb5":             {[]string{"security/kerberos", "internal/testing/kerberostest"}, "Kerberos messages, keytabs and encryption"},
	"github.com/minio/minio-go":               {[]string{"objstore"}, "S3's signatures"},
	"github.com/Azure/azure-sdk-for-go/sdk":   {[]string{"objstore"}, "Azure's signatures and credentials"},
	"golang.org/x/oauth2":                     {[]string{"objstore", "admin/cli", "security/openid", "node/internal/auth/oidc"}, "OAuth flows, and Google's credentials; its own client would add 42 MB to the binary"},
	"github.com/coreos/go-oidc":               {[]string{"security/openid"}, "OpenID Connect discovery"},
	"github.com/go-ldap/ldap":                 {[]string{"node/internal/auth/ldap"}, "the LDAP protocol and its filters"},
	"github.com/aws/aws-sdk-go-v2":            {[]string{"objstore"}, "AWS profiles, and the credentials of roles and SSO"},
	"github.com/google/shlex":                 {[]string{"objstore"}, "the words of a credential_process, without a shell"},
	"github.com/aws/smithy-go":                {[]string{"objstore"}, "the errors and the logger of the AWS SDK"},
	"go.yaml.in/yaml/v3":                      {[]string{"admin/cli", "cmd/streambus"}, "-o yaml"},
}

func TestThirdPartyModulesStayWhereTheyBelong(t *testing.T) {
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		for _, im := range s.imports() {
			first, _, _ := strings.Cut(im, "/")
			if !strings.Contains(first, ".") || strings.HasPrefix(im, module) {
				continue
			}
			checkModule(t, s, im)
		}
	}
}

func checkModule(t *testing.T, s source, im string) {
	t.Helper()
	for prefix, m := range modules {
		if im != prefix && !strings.HasPrefix(im, prefix+"/") {
			continue
		}
		if m.in == nil {
			return
		}
		if !slices.ContainsFunc(m.in, func(p string) bool { return s.pkg == p || strings.HasPrefix(s.pkg, p+"/") }) {
			t.Errorf("%s imports %s, which belongs into %s alone: %s", s.path, im, strings.Join(m.in, ", "), m.reason)
		}
		return
	}
	t.Errorf("%s imports %s, which is not in the table of modules: add it with a reason, or do without", s.path, im)
}
