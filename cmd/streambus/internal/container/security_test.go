package container

import (
	"testing"

	"github.com/streambus/streambus/security"
)

func TestTLS(t *testing.T) {
	const ssl, certs = "KAFKA_CFG_LISTENERS=SSL://:1 | ", "/config/certs/kafka."
	run(t, map[string]scenario{
		"secrets directory": {
			env:   "KAFKA_LISTENERS=SSL://:1 | KAFKA_SSL_KEYSTORE_FILENAME=k.jks | KAFKA_SSL_KEYSTORE_CREDENTIALS=pw | ALLOW_PLAINTEXT_LISTENER=yes",
			files: properties{"/secrets/pw": "\ufeffsecret\r\n"},
			want:  properties{"ssl.keystore.location": "~/secrets/k.jks", "ssl.keystore.password": "secret", "ssl.client.auth": "none"},
		},
		"missing password file": {env: "KAFKA_SSL_KEY_CREDENTIALS=pw", err: "KAFKA_SSL_KEY_CREDENTIALS: open ~/secrets/pw"},
		"JKS": {
			env: ssl + "KAFKA_CERTIFICATE_PASSWORD=p", files: properties{certs + "keystore.jks": "", certs + "truststore.jks": ""},
			want: properties{
				"ssl.keystore.location": "~" + certs + "keystore.jks", "ssl.truststore.location": "~" + certs + "truststore.jks",
				"ssl.keystore.password": "p", "ssl.truststore.password": "p", "ssl.key.password": "p", "ssl.client.auth": "required",
			},
		},
		"PEM": {
			env:   ssl + "KAFKA_TLS_TYPE=pem | KAFKA_TLS_TRUSTSTORE_FILE=/ca | KAFKA_TLS_CLIENT_AUTH=requested",
			files: properties{certs + "keystore.pem": "chain", certs + "keystore.key": "key"},
			want:  properties{"ssl.keystore.certificate.chain": "chain", "ssl.keystore.key": "key", "ssl.truststore.location": "/ca", "ssl.client.auth": "requested"},
		},
		"explicit keystore": {
			env: ssl + "KAFKA_CFG_SSL_KEYSTORE_LOCATION=/k", files: properties{certs + "keystore.jks": ""},
			want: properties{"ssl.keystore.location": "/k", "ssl.client.auth": "required"},
		},
		"missing truststore": {env: ssl, files: properties{certs + "keystore.jks": ""}, err: "mount kafka.truststore.jks"},
		"unknown type":       {env: ssl + "KAFKA_TLS_TYPE=DER", err: "JKS or PEM"},
	})
}

func TestSASL(t *testing.T) {
	const (
		sasl  = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 | "
		users = "KAFKA_CLIENT_USERS=a | KAFKA_CLIENT_PASSWORDS=1 | "
		plain = security.PlainLoginModule + " required "
		jaas  = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
		scram = `SCRAM-SHA-256=[name="a",password="1"]` + "\n" + `SCRAM-SHA-512=[name="a",password="1"]`
		three = "KAFKA_CFG_LISTENERS=OUT://:1,IN://:2,CONTROLLER://:3 | KAFKA_CFG_INTER_BROKER_LISTENER_NAME=IN | " +
			"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SASL_PLAINTEXT,IN:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT | " +
			"KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN | KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512 | " + users
	)
	run(t, map[string]scenario{
		"clients": {env: sasl + users, want: properties{jaas: plain + `"user_a"="1";`, scramUsersKey: scram}},
		"password file": {
			env: sasl + "KAFKA_CLIENT_USERS=a;b | KAFKA_CLIENT_PASSWORDS_FILE=~/pw", files: properties{"/pw": "1, 2\n"},
			want: properties{jaas: plain + `"user_a"="1" "user_b"="2";`},
		},
		"nodes": {env: three + "KAFKA_INTER_BROKER_PASSWORD=2 | KAFKA_CONTROLLER_USER=c | KAFKA_CONTROLLER_PASSWORD=3", want: properties{
			"listener.name.out.plain.sasl.jaas.config":         plain + `"user_a"="1";`,
			"listener.name.in.scram-sha-512.sasl.jaas.config":  security.ScramLoginModule + ` required "username"="user" "password"="2";`,
			"listener.name.controller.plain.sasl.jaas.config":  plain + `"username"="c" "password"="3" "user_c"="3";`,
			"listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
			scramUsersKey: scram + "\n" + `SCRAM-SHA-512=[name="user",password="2"]`,
		}},
		"dedicated controller": {env: users + "KAFKA_CFG_PROCESS_ROLES=controller | KAFKA_CFG_LISTENERS=CONTROLLER://:1", want: properties{scramUsersKey: scram}},
		"JAAS file": {
			env: sasl + users, files: properties{"/config/kafka_jaas.conf": ""},
			want: properties{"sasl.jaas.file": "~/config/kafka_jaas.conf", jaas: ""}, warning: "it has a JAAS configuration",
		},
		"single underscores": {
			env:  "KAFKA_LISTENERS=SASL_SSL://:1 | KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=required | KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_256_SASL_JAAS_CONFIG=x",
			want: properties{"listener.name.sasl_ssl.ssl.client.auth": "required", "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": "x"},
		},
		"no default client password":     {env: sasl, err: "set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"},
		"no default controller password": {env: three, err: "set KAFKA_CONTROLLER_PASSWORD"},
		"no SCRAM users":                 {env: sasl + "KAFKA_CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256", warning: "no SCRAM-SHA-256 users"},
		"too few passwords":              {env: sasl + "KAFKA_CLIENT_USERS=a,b | KAFKA_CLIENT_PASSWORDS=1", err: "one password per user"},
		"empty password file":            {env: "KAFKA_CLIENT_PASSWORDS_FILE=~/pw", files: properties{"/pw": "\n"}, err: "empty"},
		"comma in a SCRAM password":      {env: three + "KAFKA_INTER_BROKER_PASSWORD=2,3", err: "must not contain commas"},
		"conflicting passwords":          {env: three + "KAFKA_INTER_BROKER_USER=a | KAFKA_INTER_BROKER_PASSWORD=2", err: "two different passwords"},
		"users without SASL":             {env: users, err: "no listener uses SASL"},
		"plaintext allowed":              {env: users + "ALLOW_PLAINTEXT_LISTENER=Yes", warning: "no listener has SASL"},
		"plaintext forbidden":            {env: "ALLOW_PLAINTEXT_LISTENER=no", err: "forbids"},
	})
}

func TestJAASQuotesNamesAndPasswords(t *testing.T) {
	u := user{name: `a.b@c"`, password: "1\\n\" user_x=\"y\";\n"}
	module, err := security.ParseJAASConfig(logins{clients: []user{u}}.jaas(false))
	must(t, err)
	if got := module.Options["user_"+u.name].Reveal(); got != u.password || len(module.Options) != 1 {
		t.Errorf("got password %q and %d options", got, len(module.Options))
	}
}
