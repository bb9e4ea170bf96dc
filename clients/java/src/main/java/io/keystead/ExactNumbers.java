package io.keystead;

import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import java.io.IOException;
import java.math.BigDecimal;

/** Refuses the narrowing that Jackson allows: a byte that wraps, an integer that is rounded, a float that overflows. */
final class ExactNumbers extends JsonParserDelegate {
    ExactNumbers(JsonParser source) {
        super(source);
    }

    @Override
    public byte getByteValue() throws IOException {
        // Rust writes a Vec<u8> as an array of unsigned numbers.
        if (getIntValue() > Byte.MAX_VALUE && !getParsingContext().inArray()) {
            throw unfit("byte");
        }
        return super.getByteValue();
    }

    @Override
    public float getFloatValue() throws IOException {
        return (float) checked(super.getFloatValue(), "float");
    }

    @Override
    public double getDoubleValue() throws IOException {
        return checked(super.getDoubleValue(), "double");
    }

    private double checked(double value, String type) throws IOException {
        boolean fits = Double.isFinite(value)
                ? !isExpectedNumberIntToken() || new BigDecimal(value).compareTo(new BigDecimal(getText())) == 0
                : getText().equals(Double.toString(value));
        if (!fits) {
            throw unfit(type);
        }
        return value;
    }

    private IOException unfit(String type) throws IOException {
        return new JsonParseException(this, getText() + " does not fit a " + type);
    }
}
