package fencepost.guard;

import static java.util.stream.Collectors.counting;
import static java.util.stream.Collectors.groupingBy;
import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.lang.reflect.Array;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.ArrayType;
import org.hibernate.type.BasicType;
import org.hibernate.type.ComponentType;
import org.hibernate.type.CustomType;
import org.hibernate.type.SqlTypes;
import org.hibernate.type.Type;
import org.hibernate.type.descriptor.java.spi.JsonJavaType;

/**
 * A value that equals another one if Hibernate would store the same for both, even if their class
 * has no {@code equals}. Entities and collections are compared by their keys.
 */
record MappedValue(Type type, Object value, SessionFactoryImplementor factory) {
  static List<MappedValue> all(Type[] types, Object[] values, SessionFactoryImplementor factory) {
    return IntStream.range(0, types.length)
        .mapToObj(i -> new MappedValue(types[i], values[i], factory))
        .toList();
  }

  /** Makes Hibernate's snapshot of a collection comparable. That of a set is a map. */
  @SuppressWarnings("removal") // Hibernate has no other way to the Type of the elements.
  static Object elements(CollectionPersister persister, Object snapshot) {
    SessionFactoryImplementor factory = persister.getFactory();
    Type type = persister.getElementType();
    if (snapshot instanceof Map<?, ?> map) {
      var entries = new HashMap<Object, MappedValue>();
      map.forEach((key, value) -> {
        var element = new MappedValue(type, value, factory);
        if (persister.hasIndex()) {
          entries.put(new MappedValue(persister.getIndexType(), key, factory), element);
        } else {
          entries.put(key == value ? element : key, element);
        }
      });
      return entries;
    }
    Object array = snapshot instanceof List<?> list ? list.toArray() : snapshot;
    return IntStream.range(0, Array.getLength(array))
        .mapToObj(i -> new MappedValue(type, Array.get(array, i), factory))
        .toList();
  }

  /** Returns how often each member occurs in {@link #elements}. Those of a map are its entries. */
  static Map<Object, Long> counted(Object elements) {
    Collection<?> members = elements instanceof Map<?, ?> map ? map.entrySet() : (List<?>) elements;
    return members.stream().collect(groupingBy(member -> member, counting()));
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof MappedValue mapped && matches(mapped.value);
  }

  @Override
  public int hashCode() {
    if (type instanceof ComponentType component) {
      return parts(component, value).hashCode();
    }
    return value == null || type.isMutable() ? 0 : type.getHashCode(value, factory);
  }

  boolean matches(Object other) {
    if (value == other || value == UNFETCHED_PROPERTY || other == UNFETCHED_PROPERTY) {
      return value == other;
    }
    if (type instanceof ComponentType component) {
      return (value == null || other == null || value.getClass() == other.getClass())
          && parts(component, value).equals(parts(component, other));
    }
    if (value instanceof PersistentCollection<?> one
        && other instanceof PersistentCollection<?> two) {
      return Objects.equals(one.getRole(), two.getRole())
          && Objects.equals(one.getKey(), two.getKey());
    }
    if (type.isEqual(value, other, factory)
        || type instanceof ArrayType && Objects.deepEquals(value, other)) {
      return true;
    }
    return value != null
        && other != null
        && type instanceof BasicType<?> basic
        && Objects.deepEquals(column(basic, value), column(basic, other));
  }

  /** Hibernate cannot copy a JSON value whose class also has a converter, and always saves it. */
  boolean sharesMutablePart(Object other) {
    if (value != other
        && value != UNFETCHED_PROPERTY
        && other != UNFETCHED_PROPERTY
        && type instanceof ComponentType component) {
      List<MappedValue> parts = parts(component, value);
      return IntStream.range(0, parts.size())
          .anyMatch(i -> parts.get(i).sharesMutablePart(component.getPropertyValue(other, i)));
    }
    return value != null && value == other && type.isMutable();
  }

  /** Returns a test of whether the value has changed since this call. */
  BooleanSupplier watch() {
    Object before = type.deepCopy(value, factory);
    if (sharesMutablePart(before) && type instanceof ComponentType component) {
      var parts = parts(component, value).stream().map(MappedValue::watch).toList();
      return () -> !matches(before) || parts.stream().anyMatch(BooleanSupplier::getAsBoolean);
    }
    if (sharesMutablePart(before) && type instanceof BasicType<?> basic) {
      Object stored = column(basic, value);
      return () -> !Objects.deepEquals(stored, column(basic, value));
    }
    return () -> !matches(before);
  }

  private Object column(BasicType<?> basic, Object attribute) {
    Object converted = basic.convertToRelationalValue(attribute);
    int code = basic.getJdbcType().getDefaultSqlTypeCode();
    boolean isJson = code == SqlTypes.JSON || code == SqlTypes.JSON_ARRAY;
    // A UserType may have its own JSON library.
    if (converted == null || basic instanceof CustomType || !isJson) {
      return converted;
    }
    return new JsonJavaType<>(
            basic.getJdbcJavaType().getJavaType(), null, factory.getTypeConfiguration())
        .toString(converted);
  }

  private List<MappedValue> parts(ComponentType component, Object embedded) {
    return all(component.getSubtypes(), component.getPropertyValues(embedded), factory);
  }
}
