import java.math.BigDecimal;
import java.sql.*;
import java.util.*;

/** Reads the tables of schema.sql and their metadata. The argument is the port. */
public class Jdbc {
    static void same(ResultSet rows, String columns, String expected) throws SQLException {
        List<String> found = new ArrayList<>();
        while (rows.next()) {
            for (String column : columns.split(" ")) found.add(rows.getString(column));
        }
        if (!String.join(" ", found).equals(expected)) throw new AssertionError(found + " is not " + expected);
    }

    public static void main(String[] arguments) throws SQLException {
        Connection db = DriverManager.getConnection("jdbc:postgresql://127.0.0.1:" + arguments[0] + "/keystead", "me", "");
        DatabaseMetaData meta = db.getMetaData();
        same(meta.getSchemas(), "TABLE_SCHEM", "information_schema pg_catalog public");
        same(meta.getTables(null, "public", "%", new String[] {"TABLE", "VIEW", "MATERIALIZED VIEW"}), "TABLE_NAME TABLE_TYPE",
            "counts MATERIALIZED VIEW Visits TABLE numbers TABLE people TABLE names VIEW");
        same(meta.getColumns(null, "public", "Visits", "%"), "COLUMN_NAME TYPE_NAME IS_NULLABLE ORDINAL_POSITION",
            "page text NO 1 person int4 NO 2 hits int2 YES 3");
        same(meta.getColumns(null, null, "people", "bal%"), "COLUMN_SIZE DECIMAL_DIGITS", "8 2");
        same(meta.getPrimaryKeys(null, "public", "Visits"), "COLUMN_NAME KEY_SEQ", "person 1 page 2");
        same(meta.getIndexInfo(null, "public", "Visits", false, true), "COLUMN_NAME NON_UNIQUE", "person f page f");
        same(meta.getBestRowIdentifier(null, "public", "people", 0, true), "COLUMN_NAME", "id");
        for (ResultSet none : List.of(meta.getImportedKeys(null, "public", "people"), meta.getExportedKeys(null, "public", "people"),
                meta.getProcedures(null, "public", "%"), meta.getFunctions(null, "public", "%"),
                meta.getFunctionColumns(null, "public", "%", "%"), meta.getUDTs(null, "public", "none", null))) {
            if (none.next()) throw new AssertionError(none.getString(3));
        }
        for (ResultSet some : List.of(meta.getCatalogs(), meta.getTypeInfo(), meta.getTablePrivileges(null, "public", "people"),
                meta.getColumnPrivileges(null, "public", "people", "%"))) {
            if (!some.next()) throw new AssertionError(some.getMetaData().getColumnName(1));
        }
        if (meta.getMaxColumnNameLength() != 63 || meta.getSQLKeywords().isEmpty() || !db.getSchema().equals("public")) {
            throw new AssertionError("the server's properties");
        }
        db.setTransactionIsolation(meta.getDefaultTransactionIsolation());
        db.setAutoCommit(false);
        db.setReadOnly(true);
        db.rollback(db.setSavepoint());
        PreparedStatement query = db.prepareStatement("SELECT * FROM people WHERE id = ANY(?) AND balance > ? AND seen > ? AND born = ? LIMIT ?");
        // From the sixth run on, the statement is prepared and its values are binary.
        for (int run = 0; run < 7; run++) {
            query.setArray(1, db.createArrayOf("bigint", new Long[] {1L, 2L}));
            query.setBigDecimal(2, new BigDecimal("0.5"));
            query.setTimestamp(3, Timestamp.valueOf("2025-01-01 00:00:00"));
            query.setDate(4, java.sql.Date.valueOf("1990-01-02"));
            query.setInt(5, 5);
            same(query.executeQuery(), "name balance born", "ann 10.25 1990-01-02");
        }
        db.commit();
    }
}
