"""Reads tables with Polars or ClickHouse (chdb). PyIceberg only locates a table, and supplies the types of the notation."""
import decimal
import operator
import os
import sys

import pyarrow
from pyiceberg import types

from protocol import serve, untag
from reader import Reader, describe, render


class Engine(Reader):
    def scan(self, table, where):
        loaded = self.catalog.load_table(("default", table))
        struct = loaded.schema().as_struct()
        return {
            "types": describe(struct),
            "transform": ",".join(str(f.transform) for f in loaded.spec().fields),
            "rows": self.rows(loaded, struct, **where),
        }


class Polars(Engine):
    def rows(self, table, struct, column, op, literal):
        frame = polars.scan_iceberg(table, reader_override="native")
        if column:
            first, *nested = column.split(".")
            value = polars.col(first)
            for name in nested:
                value = value.struct.field(name)
            compare = {"=": operator.eq, "<": operator.lt, ">=": operator.ge}[op]
            frame = frame.filter(value.is_null() if literal is None else compare(value, untag(literal)))
        return [render(struct, row) for row in frame.collect().to_arrow().to_pylist()]


def decode_strings(kind, value):
    """ClickHouse has one type for strings and binary."""
    if value is None:
        return None
    if isinstance(kind, types.StructType):
        return {f.name: decode_strings(f.field_type, value[f.name]) for f in kind.fields}
    if isinstance(kind, types.ListType):
        return [decode_strings(kind.element_type, v) for v in value]
    if isinstance(kind, types.MapType):
        return [(decode_strings(kind.key_type, k), decode_strings(kind.value_type, v)) for k, v in value]
    return value.decode() if isinstance(kind, types.StringType) else value


def sql_literal(value):
    if isinstance(value, decimal.Decimal):
        return f"toDecimal128('{value}', {-value.as_tuple().exponent})"
    return repr(value)


class ClickHouse(Engine):
    session = None

    def rows(self, table, struct, column, op, literal):
        directory = table.location().removeprefix("file://")
        if not self.session:
            os.chdir(os.path.dirname(directory))  # chdb reads only below its working directory
            self.session = chdb.session.Session()
        query = f"SELECT * FROM icebergLocal('{directory}')"
        if "." in column:  # the form that docs/iceberg-types.md gives for a struct's field
            query = f"SELECT * FROM ({query} LIMIT 1e18)"
        if column:
            query += f" WHERE {column} " + ("IS NULL" if literal is None else f"{op} {sql_literal(untag(literal))}")
        result = self.session.query(query + " SETTINGS output_format_arrow_string_as_string = 0", "Arrow")
        rows = pyarrow.ipc.open_file(result.bytes()).read_all().to_pylist() if result.size() else []
        return [render(struct, decode_strings(struct, row)) for row in rows]


if sys.argv[1] == "polars":
    import polars

    serve("polars", polars.__version__, Polars())
else:
    import chdb.session

    serve("chdb", chdb.__version__, ClickHouse())
