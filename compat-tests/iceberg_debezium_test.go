package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestIcebergTableFedByDebezium streams a PostgreSQL table through an ALTER TABLE, with one connector that keeps Debezium's envelope and one that
// unwraps it. The registry has its default compatibility level.
func TestIcebergTableFedByDebezium(t *testing.T) {
	parallel(t)
	notKafka(t)
	needJava(t)
	db := startPostgres(t)
	var readers []*driver
	for _, name := range []string{"python", "java", "polars", "chdb"} {
		readers = append(readers, startIcebergDriver(t, name))
	}
	registry := freePorts(t, 1)[0]
	b := startBroker(t, icebergFlags("file://"+memoryDir(t), registry)...)
	s := &icebergSite{sys: b, catalog: builtInCatalog(b), registry: "http://" + registry}
	s.connect(t, readers...)
	envelopes := s.createTopic(t, "envelope.public.orders", "columns")
	unwrapped := s.createTopic(t, "unwrapped.public.orders", "columns")

	db.exec(`CREATE TABLE orders (id int PRIMARY KEY, price numeric(10, 2), note text, ratio numeric, due date, placed timestamp(3), paid timestamptz);
		CREATE PUBLICATION dbz_publication FOR TABLE orders;
		INSERT INTO orders VALUES (1, 99999999.99, 'snapshot', 0.33333333333333333333, '1969-12-31', '1970-01-01 00:00:01.5', '1970-01-01 01:00:02+01')`)
	worker := startDebezium(t, s, db)
	await := func(records int) {
		eventuallyWithin(t, jvmWithin, fmt.Sprint("both tables have ", records, " rows"), func() bool {
			for _, x := range []*icebergTopic{envelopes, unwrapped} {
				if rejected := s.totals(t, x.debeziumTable()+"~dlq").Records; rejected > 0 || !worker.process.Running() {
					t.Fatalf("%s has %d dead letters; the worker runs: %v", x.name, rejected, worker.process.Running())
				}
			}
			return min(s.totals(t, envelopes.debeziumTable()).Records, s.totals(t, unwrapped.debeziumTable()).Records) >= records
		})
	}
	await(1)
	db.exec(`INSERT INTO orders (id, price, note) VALUES (2, -0.01, 'streamed')`)
	await(2)
	db.exec(`ALTER TABLE orders ALTER price TYPE numeric(12, 4), DROP note, ADD seen timestamp(6), ADD total numeric(20, 2)`)
	db.exec(`INSERT INTO orders (id, price, seen, total) VALUES (3, 1.2345, '1970-01-01 00:00:00.000007', 123456789012345678.91)`)
	db.exec(`UPDATE orders SET due = '1970-01-03' WHERE id = 2`)
	await(4)
	worker.end(jvmWithin)

	const types = `{"id": "int", "price": "decimal(10, 2)", "price__decimal_12_4": "decimal(12, 4)", "note": "string", "ratio": "string", "due": "date",
		"placed": "timestamp", "paid": "timestamptz", "seen": "timestamp", "total": "decimal(20, 2)"}`
	rows := []string{
		`{"id": 1, "price": "decimal:99999999.99", "note": "snapshot", "ratio": "0.33333333333333333333", "due": -1, "placed": 1500000, "paid": 2000000}`,
		`{"id": 2, "price": "decimal:-0.01", "note": "streamed"}`,
		`{"id": 3, "price__decimal_12_4": "decimal:1.2345", "seen": 7, "total": "decimal:123456789012345678.91"}`,
		`{"id": 2, "price__decimal_12_4": "decimal:-0.0100", "due": 2}`,
	}
	for _, d := range readers {
		envelopes.checkChanges(d, func(row fields) any { return row["after"] }, types, rows)
		unwrapped.checkChanges(d, func(row fields) any {
			delete(row, "_kafka")
			delete(row, "_key")
			return row
		}, types, rows)
	}
}

func (x *icebergTopic) debeziumTable() string { return strings.ReplaceAll(x.name, ".", "_") }

// checkChanges compares the database's columns, which pick selects from a row or its types, and the typed keys.
func (x *icebergTopic) checkChanges(d *driver, pick func(fields) any, types string, rows []string) {
	x.t.Helper()
	scan := x.scan(d, x.debeziumTable(), icebergFilter{})
	if scan.Types == nil {
		return
	}
	got := []string{formatNotation(x.t, pick(scan.Types.(fields)))}
	for _, text := range scan.Rows {
		row := parseNotation(x.t, string(text)).(fields)
		key := row["_key"]
		got = append(got, formatNotation(x.t, []any{key, pick(row)}))
	}
	want := []string{formatNotation(x.t, parseNotation(x.t, types))}
	for _, text := range rows {
		row := parseNotation(x.t, text).(fields)
		want = append(want, formatNotation(x.t, []any{fields{"id": row["id"]}, row}))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		x.t.Errorf("%s reads %s as\n%s\nwant\n%s", d.client.Name, x.name, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// startDebezium starts a standalone worker of Kafka Connect with both connectors.
func startDebezium(t *testing.T, s *icebergSite, db *postgres) *jvm {
	t.Helper()
	jars, err := fetchJars("java/debezium.xml")
	if err != nil {
		leaveOut(t, "%v", err)
	}
	dir := t.TempDir()
	write := func(name string, lines ...string) string {
		path := filepath.Join(dir, name)
		noError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		noError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
		return path
	}
	connector := func(name string, more ...string) string {
		return write(name+".properties", append(more, "name="+name, "topic.prefix="+name, "slot.name="+name, "plugin.name=pgoutput",
			"connector.class=io.debezium.connector.postgresql.PostgresConnector",
			"database.hostname="+db.host, "database.port="+db.port, "database.user=postgres", "database.dbname=postgres")...)
	}
	write("META-INF/services/org.apache.kafka.connect.storage.Converter", "AvroConverter")
	command := javaArgs(t, "512m", "org.apache.kafka.connect.cli.ConnectStandalone",
		write("worker.properties", "bootstrap.servers="+s.sys.bootstrap(), "listeners=http://"+freePorts(t, 1)[0], "plugin.discovery=service_load",
			"offset.storage.file.filename="+filepath.Join(dir, "offsets"),
			"key.converter=AvroConverter", "key.converter.schema.registry.url="+s.registry,
			"value.converter=AvroConverter", "value.converter.schema.registry.url="+s.registry),
		connector("envelope"),
		connector("unwrapped", "transforms=unwrap", "transforms.unwrap.type=io.debezium.transforms.ExtractNewRecordState"))
	command[slices.Index(command, "-cp")+1] = filepath.Join(jars, "*") + string(os.PathListSeparator) + dir
	worker := newJVM(t, "the worker", withSource(t, "AvroConverter.java", command))
	worker.start()
	return worker
}
