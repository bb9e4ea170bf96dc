package io.keystead.functions;

import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/** Sets the SQL type of a BigDecimal, as in "DECIMAL(10, 2)", or of a timestamp, as in "TIMESTAMP(3)". */
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE_USE)
public @interface DataTypeHint {
    String value();
}
