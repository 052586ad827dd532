package rest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/security"
)

func TestACLsAndAuditLog(t *testing.T) {
	auditFile := filepath.Join(t.TempDir(), "audit.log")
	f := start(t, embedded.Options{Dir: t.TempDir(), Config: map[string]string{
		"listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
		"listener.name.client.plain.sasl.jaas.config": security.PlainLoginModule + ` required user_admin="p" user_app="p";`,
		"authorizer.class.name":                       "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin", "audit.file": auditFile,
	}}, kgo.SASL(plain.Auth{User: "admin", Pass: "p"}.AsMechanism()))
	as := func(user string) api { return api{t, strings.Replace(f.url, "//", "//"+user+":p@", 1)} }
	f.run("GET /subjects => 401")
	as("app").run("GET /config => 40301")
	for topic, operation := range map[string]kadm.ACLOperation{"orders": kadm.OpWrite, "shared": kadm.OpRead, "own": kadm.OpAll, ":.team:t": kadm.OpRead} {
		_, err := f.admin.CreateACLs(t.Context(), kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:app").Operations(operation))
		check(t, err)
	}
	as("admin").run(`
		POST /subjects/secret/versions {$empty} => 200 "id":1,
		POST /subjects/shared/versions {$outer,"references":[{"name":"R","subject":"secret","version":1}]} => 200 "id":2,
		POST /subjects/:.secret:orders-value/versions {$long} => 200
		POST /subjects/a-secret/versions {$int} => 200 "id":3,
		POST /subjects/:.secret:orders-key/versions {$long} => 200
		POST /subjects/:.team:t/versions {$long} => 200
		PUT /config/nickname {"alias":"secret"} => 200
		PUT /config/own {"alias":"secret"} => 200
		PUT /mode/own-key {"mode":"IMPORT"} => 200`)
	as("app").run(`
		POST /subjects/orders-value/versions {$int} => 200 "id":3,
		GET /subjects => 200 [":.team:t","orders-value","shared"]
		GET /schemas?subjectPrefix=:*: => 200 !a-secret !.secret
		GET /contexts => 200 [".",".team"]
		GET /config/:.team: => 200
		GET /config/:.secret: => 40301
		GET /contexts/.secret/mode => 40301
		GET /subjects/orders-key/versions/latest => 40401
		POST /subjects/orders-key {$long} => 40401
		POST /compatibility/subjects/shared/versions/1?verbose=true {$inline} => 40301
		POST /subjects/shared {$inline} => 200
		GET /schemas/ids/1 => 40301 !secret
		GET /schemas/ids/1/schema => 40301 !secret
		GET /schemas/ids/2 => 200
		GET /schemas/ids/2?format=resolved => 40301
		GET /schemas/ids/3?subject=a-secret => 200 !secret
		GET /schemas/ids/3/versions => 200 !secret
		GET /subjects/secret/versions => 40301
		GET /subjects/missing/versions/1 => 40301
		GET /subjects/:.secret:orders-value/versions/1 => 40301
		GET /mode/secret => 40301
		GET /config => 200
		POST /subjects/secret {$empty} => 40301
		POST /compatibility/subjects/secret/versions {$int} => 40301
		POST /subjects/shared/versions {$int} => 40301
		POST /subjects/-value/versions {$int} => 40301
		POST /subjects/own-value/versions {$outer,"references":[{"name":"R","subject":"secret","version":1}]} => 40301
		POST /subjects/own-key/versions {$long,"id":2147483647} => 40301
		DELETE /subjects/orders-value => 40301
		DELETE /subjects/orders-value/versions/1 => 40301
		PUT /config/orders-value {"compatibility":"NONE"} => 40301
		PUT /config {"compatibility":"NONE"} => 40301
		DELETE /config => 40301
		DELETE /mode => 40301
		PUT /mode/own {"mode":"IMPORT"} => 40301
		DELETE /contexts/.secret => 40301
		PUT /v1/owner => 40301
		DELETE /v1/owner => 40301
		PUT /config/own-value {"alias":"orders-value"} => 40301
		GET /subjects/nickname/versions => 40301 !secret !alias
		GET /subjects/own/versions/1 => 40301 !secret
		POST /subjects/own/versions {$optional} => 40301 !secret
		PUT /config/own {"alias":"own-value"} => 200`)
	check(t, f.Close())
	log, err := os.ReadFile(auditFile)
	check(t, err)
	const app = `"principal":"User:app","host":"127.0.0.1","listener":"registry",`
	for _, want := range []string{
		`"changed",` + app + `"api":"POST /subjects/{subject}/versions","resource":"SUBJECT:orders-value","detail":"version=1 id=3"`,
		`"changed",` + app + `"api":"PUT /config/{subject}","resource":"SUBJECT:own","detail":"alias=own-value"`,
		`"denied",` + app + `"api":"GET /schemas/ids/{id}/schema","operation":"DESCRIBE","resource":"TOPIC:secret"`,
	} {
		if strings.Count(string(log), want) != 1 {
			t.Errorf("want one line with %s in:\n%s", want, log)
		}
	}
}
