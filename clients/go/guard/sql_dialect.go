package guard

// syntax is the SQL that differs between databases. In its templates, {mark} is the token column
// or its MAX, and {schema}, {table} and {column} are names as strings.
type syntax struct {
	quote string
	// limit is the largest token that the column stores and compares exactly, or 0 if it is not a
	// number. The UPDATE itself computes it, so that the check needs no round trip and no cache.
	limit string
	// catalog is the query for the true limit, if limit is only a lower bound.
	catalog       string
	defaultSchema string
	token         string // ? is its placeholder
	markAsNumber  string
	shownMark     string
	textType      string
	lock          string
}

const (
	tokenMax  = "9223372036854775807"
	doubleMax = "9007199254740991"
	floatMax  = "16777215"
)

var syntaxes = map[Dialect]syntax{
	PostgreSQL: {
		quote: `"`,
		// COALESCE resolves a domain to its base type.
		limit: "CASE CAST(pg_typeof(COALESCE({mark}, NULL)) AS TEXT)" +
			" WHEN 'bigint' THEN " + tokenMax + " WHEN 'numeric' THEN " + tokenMax +
			" WHEN 'integer' THEN 2147483647 WHEN 'smallint' THEN 32767" +
			" WHEN 'double precision' THEN " + doubleMax + " WHEN 'real' THEN " + floatMax + " ELSE 0 END",
		// The subquery delays the conversion to the column's type until the limit is checked.
		token:        "(SELECT CAST(? AS BIGINT))",
		markAsNumber: "CAST({mark} AS BIGINT)",
		shownMark:    "{mark}",
		textType:     "TEXT",
	},
	MySQL: {
		quote: "`",
		// Texts and floats compute as doubles, in which the first two numbers are equal. Strict mode
		// refuses what does not fit. Otherwise a column has room for all numbers with as many bits
		// and as many digits as its mark.
		limit: "IF(COALESCE({mark}, 0) * 0 + " + tokenMax + " = 9223372036854775806, 0," +
			" IF(LOCATE('STRICT_', @@sql_mode), " + tokenMax + "," +
			" LEAST(~0 >> 64 - LENGTH(BIN(GREATEST(COALESCE({mark}, 0), 3)))," +
			" CAST(REPEAT('9', LENGTH(FLOOR(GREATEST(COALESCE({mark}, 0), 3)))) AS UNSIGNED), " + tokenMax + ") - 1))",
		// Without strict mode, a column's largest value may be a higher token that was clamped.
		// This is no subquery: under LOCK TABLES, it would crash MySQL 8.4.2 in a locking read.
		catalog: "SELECT MIN(CASE" +
			" WHEN data_type = 'bigint' OR numeric_precision - numeric_scale > 18 AND data_type = 'decimal' THEN " + tokenMax +
			" WHEN data_type IN ('tinyint', 'smallint', 'mediumint', 'int')" +
			" THEN (1 << 8 * FIELD(data_type, 'tinyint', 'smallint', 'mediumint', 'int') - (LOCATE('unsigned', column_type) = 0)) - 2" +
			" WHEN data_type = 'decimal' THEN CAST(RPAD('1', numeric_precision - numeric_scale + 1, '0') AS SIGNED) - 2" +
			" WHEN column_type = 'double' THEN " + doubleMax + " WHEN column_type = 'float' THEN " + floatMax +
			" ELSE 0 END) FROM information_schema.columns" +
			" WHERE table_schema = {schema} AND table_name = {table} AND column_name = {column}",
		defaultSchema: "DATABASE()",
		token:         "?",
		markAsNumber:  "{mark}",
		shownMark:     "{mark} + 0", // The addition shows all digits of a FLOAT.
		textType:      "CHAR",
		// A plain SELECT reads an older snapshot than the UPDATE compares with. Inside the UPDATE,
		// it takes a shared lock, with which two writers would deadlock.
		lock: " FOR UPDATE",
	},
	SQLite: {
		quote: "`", // SQLite reads an unknown name in double quotes as a string.
		// A column that would convert a token would have converted its mark, too.
		limit: "CASE typeof({mark}) WHEN 'integer' THEN " + tokenMax + " WHEN 'real' THEN " + doubleMax + " ELSE 0 END",
		// The rules for a column's affinity: https://sqlite.org/datatype3.html, section 3.1.
		// Without a schema, the pragma locks all attached databases, so that search comes last.
		catalog: "SELECT (SELECT CASE WHEN instr(t, 'INT') THEN " + tokenMax +
			" WHEN instr(t, 'CHAR') OR instr(t, 'CLOB') OR instr(t, 'TEXT') THEN 0" +
			" WHEN instr(t, 'REAL') OR instr(t, 'FLOA') OR instr(t, 'DOUB') THEN " + doubleMax +
			" ELSE " + tokenMax + " END FROM (SELECT upper(type) AS t FROM (VALUES ('temp'), ('main'), (NULL))" +
			" CROSS JOIN pragma_table_info({table}, COALESCE({schema}, column1))" +
			" WHERE name = {column} COLLATE NOCASE LIMIT 1))",
		defaultSchema: "NULL",
		token:         "?",
		markAsNumber:  "{mark}",
		// Any column can hold a text, which is above all numbers. Its quotes keep it from parsing.
		shownMark: "quote(CASE typeof({mark}) WHEN 'real' THEN CAST({mark} AS INTEGER) ELSE COALESCE({mark}, 0) END)",
		textType:  "TEXT",
	},
}
