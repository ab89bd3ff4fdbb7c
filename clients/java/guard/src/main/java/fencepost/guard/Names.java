package fencepost.guard;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.util.HexFormat;

/** The rules for names of resources and issuers, and their encoding in headers. */
final class Names {
  static final int RESOURCE_CHARS_MAX = 160;
  static final int ISSUER_CHARS_MAX = 80;

  private Names() {}

  static String check(String field, String name, int limit) {
    if (name == null || name.isEmpty() || name.codePointCount(0, name.length()) > limit) {
      throw new InvalidArgumentException(field, "must have 1 to " + limit + " characters");
    }
    if (name.codePoints()
        .anyMatch(c -> Character.isISOControl(c) || Character.getType(c) == Character.SURROGATE)) {
      throw new InvalidArgumentException(
          field, "must not have control characters or unpaired surrogates");
    }
    if (Character.isSpaceChar(name.charAt(0))
        || Character.isSpaceChar(name.charAt(name.length() - 1))) {
      throw new InvalidArgumentException(field, "must not begin or end with whitespace");
    }
    return name;
  }

  /** Percent-encodes all but visible ASCII, and the characters at which proxies split headers. */
  static String encode(String name) {
    var encoded = new StringBuilder();
    for (byte b : name.getBytes(UTF_8)) {
      if (b > ' ' && "%,;\"\\".indexOf(b) < 0) {
        encoded.append((char) b);
      } else {
        encoded.append('%').append(HexFormat.of().withUpperCase().toHexDigits(b));
      }
    }
    return encoded.toString();
  }

  /** Decodes strictly. URLDecoder would change "+", and replace bytes that are not UTF-8. */
  static String decode(String header, String value, int limit) {
    if (value.chars().anyMatch(c -> c < ' ' || c > '~')) {
      throw new InvalidArgumentException(header, "must be visible ASCII: percent-encode the name");
    }
    var bytes = ByteBuffer.allocate(value.length());
    String name;
    try {
      int at = 0;
      while (at < value.length()) {
        boolean escaped = value.charAt(at) == '%';
        bytes.put(
            (byte) (escaped ? HexFormat.fromHexDigits(value, at + 1, at + 3) : value.charAt(at)));
        at += escaped ? 3 : 1;
      }
      name = UTF_8.newDecoder().decode(bytes.flip()).toString();
    } catch (CharacterCodingException | IllegalArgumentException | IndexOutOfBoundsException e) {
      throw new InvalidArgumentException(header, "is not percent-encoded UTF-8");
    }
    return check(header, name, limit);
  }
}
