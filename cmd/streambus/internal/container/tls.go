package container

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// readSecretsDir translates Apache's and Confluent's variables that name stores and password files in the secrets directory.
func (t *translation) readSecretsDir() error {
	for _, store := range []string{"keystore", "truststore", "key"} {
		prefix := "KAFKA_SSL_" + strings.ToUpper(store)
		location := "ssl." + store + ".location"
		password := "ssl." + store + ".password"
		if file := t.env[prefix+"_FILENAME"]; file != "" && store != "key" && t.variables[location].Value == "" {
			t.set(location, filepath.Join(t.layout.SecretsDir, file), prefix+"_FILENAME")
		}
		if name := prefix + "_CREDENTIALS"; t.env[name] != "" && t.variables[password].Value == "" {
			text, err := readText(name, filepath.Join(t.layout.SecretsDir, t.env[name]))
			if err != nil && !errors.Is(err, errEmptyFile) { // a store may have an empty password
				return err
			}
			t.set(password, text, name)
		}
	}
	return nil
}

// bitnamiTLS uses the stores in certs/ where no others are configured. As in Bitnami's image, SSL listeners require client certificates.
func (t *translation) bitnamiTLS() error {
	const passwordName = "KAFKA_CERTIFICATE_PASSWORD"
	kind := strings.ToLower(cmp.Or(t.env["KAFKA_TLS_TYPE"], "jks"))
	if kind != "jks" && kind != "pem" {
		return fmt.Errorf("KAFKA_TLS_TYPE is %q: set it to JKS or PEM", t.env["KAFKA_TLS_TYPE"])
	}
	keystore := ""
	if t.get("ssl.keystore.location")+t.get("ssl.keystore.key") == "" {
		keystore = t.findConfig("certs/kafka.keystore." + kind)
	}
	if keystore == "" && !t.bitnami {
		return nil
	}
	if keystore != "" || t.fromBitnami("listeners") || t.fromBitnami("advertised.listeners") || t.fromBitnami("listener.security.protocol.map") {
		t.derive("ssl.client.auth", "required", "default of KAFKA_TLS_CLIENT_AUTH")
	}
	if t.get("ssl.truststore.location")+t.get("ssl.truststore.certificates") == "" {
		truststore := cmp.Or(t.env["KAFKA_TLS_TRUSTSTORE_FILE"], t.findConfig("certs/kafka.truststore."+kind))
		if truststore == "" && keystore != "" && t.get("ssl.client.auth") != "none" { // public CAs must not vouch for clients
			return fmt.Errorf("client authentication needs a truststore: mount kafka.truststore.%s beside %s", kind, keystore)
		}
		t.derive("ssl.truststore.location", truststore, "KAFKA_TLS_TRUSTSTORE_FILE")
	}
	t.derive("ssl.key.password", t.env[passwordName], passwordName)
	if kind == "pem" {
		return t.readPEMKeystore(keystore)
	}
	t.derive("ssl.keystore.location", keystore, imageDefault)
	for _, store := range []string{"ssl.keystore", "ssl.truststore"} {
		if t.get(store+".location") != "" {
			t.derive(store+".password", t.env[passwordName], passwordName)
		}
	}
	return nil
}

// readPEMKeystore inlines a certificate chain and the key beside it, because ssl.keystore.location names only one file.
func (t *translation) readPEMKeystore(chain string) error {
	if chain == "" {
		return nil
	}
	for key, path := range map[string]string{"ssl.keystore.certificate.chain": chain, "ssl.keystore.key": strings.TrimSuffix(chain, "pem") + "key"} {
		text, err := readText("KAFKA_TLS_TYPE=PEM", path)
		if err != nil {
			return err
		}
		t.derive(key, text, path)
	}
	t.derive("ssl.keystore.type", "PEM", "KAFKA_TLS_TYPE")
	t.derive("ssl.truststore.type", "PEM", "KAFKA_TLS_TYPE")
	return nil
}
