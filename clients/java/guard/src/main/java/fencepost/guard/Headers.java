package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/**
 * Parses the fencing headers of a request, a response or a message.
 *
 * @param values returns all values of a header
 */
record Headers(Function<String, List<String>> values) {
  static <H> Headers of(
      Iterable<H> headers, Function<? super H, String> nameOf, Function<? super H, ?> valueOf) {
    required("nameOf", nameOf);
    required("valueOf", valueOf);
    var all = new ArrayList<H>(); // Some iterables can be read only once.
    required("headers", headers).forEach(all::add);
    return new Headers(name -> {
      var texts = new ArrayList<String>();
      for (H header : all) {
        if (name.equalsIgnoreCase(nameOf.apply(header))) {
          addTexts(name, valueOf.apply(header), texts);
        }
      }
      return texts;
    });
  }

  private static void addTexts(String name, Object value, List<String> texts) {
    if (value instanceof Iterable<?> several) {
      several.forEach(each -> texts.add(text(name, each)));
    } else if (value instanceof Object[] several) {
      addTexts(name, Arrays.asList(several), texts);
    } else {
      texts.add(text(name, value));
    }
  }

  /** RabbitMQ has its own class for text. A null becomes an empty value, which is invalid. */
  private static String text(String name, Object value) {
    if (value instanceof Number) {
      throw new InvalidArgumentException(
          name, "must be text or bytes: a number may have been rounded");
    }
    return value instanceof byte[] bytes
        ? new String(bytes, ISO_8859_1)
        : Objects.toString(value, "");
  }

  Sequencer sequencer(boolean needsIssuer) {
    boolean readIssuer = needsIssuer || !values.apply(Sequencer.ISSUER_HEADER).isEmpty();
    return new Sequencer(
        token(Sequencer.TOKEN_HEADER),
        name(Sequencer.RESOURCE_HEADER, Names.RESOURCE_CHARS_MAX),
        readIssuer
            ? Optional.of(name(Sequencer.ISSUER_HEADER, Names.ISSUER_CHARS_MAX))
            : Optional.empty());
  }

  long token(String header) {
    String text = single(header);
    long token;
    try {
      token = text.chars().allMatch(c -> c >= '0' && c <= '9') ? Long.parseLong(text) : 0;
    } catch (NumberFormatException e) {
      token = 0;
    }
    if (token < 1) {
      throw Sequencer.invalidToken(header);
    }
    return token;
  }

  private String name(String header, int limit) {
    return Names.decode(header, single(header), limit);
  }

  private String single(String header) {
    List<String> found = values.apply(header);
    if (found.size() != 1) {
      throw new InvalidArgumentException(header, found.isEmpty() ? "is missing" : "is repeated");
    }
    // Trimming also removes control characters, so the binary number 0x0037 would become "7".
    String value = found.get(0);
    return value.chars().anyMatch(c -> c < ' ' && "\t\n\f\r".indexOf(c) < 0) ? value : value.trim();
  }
}
