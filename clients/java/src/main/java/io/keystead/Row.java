package io.keystead;

import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;

/**
 * A row of a result or table. Values are Boolean, Integer, Long (BIGINT), Double, BigDecimal, String, byte[],
 * LocalDate, LocalTime, or LocalDateTime in UTC. Intervals, and values inside arrays, maps and rows, have their
 * JSON form.
 */
public record Row(Kind kind, List<Column> columns, List<Object> values) {
    /** What a row does to a result. UPDATE_BEFORE and DELETE retract an equal row. */
    public enum Kind { INSERT, UPDATE_BEFORE, UPDATE_AFTER, DELETE }

    /** The value at a position, counted from 0. */
    public Object get(int position) {
        return values.get(position);
    }

    public Object get(String column) {
        int[] found = IntStream.range(0, columns.size()).filter(at -> columns.get(at).name().equals(column)).toArray();
        if (found.length != 1) {
            throw Errors.invalid("the row has " + found.length + " columns named " + column,
                    "use a position, or a unique name of " + columns.stream().map(Column::name).toList());
        }
        return get(found[0]);
    }

    /** A value as another type. An integer that does not fit is an error. */
    public <T> T get(String column, Class<T> type) {
        return Json.bind(Json.tree(bindable(column)), type);
    }

    /** The row as a record or other class whose properties have the columns' names. */
    public <T> T as(Class<T> type) {
        Map<String, Object> named = new LinkedHashMap<>();
        columns.forEach(column -> named.put(column.name(), bindable(column.name())));
        return Json.bind(Json.tree(named), type);
    }

    /** With its zone, a timestamp binds to an Instant as well as to a LocalDateTime. */
    private Object bindable(String column) {
        Object value = get(column);
        return value instanceof LocalDateTime time ? time.toInstant(ZoneOffset.UTC) : value;
    }
}
