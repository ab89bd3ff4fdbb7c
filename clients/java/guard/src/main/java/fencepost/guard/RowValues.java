package fencepost.guard;

import static java.time.temporal.ChronoUnit.SECONDS;
import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Blob;
import java.sql.Clob;
import java.time.temporal.Temporal;
import java.util.Arrays;
import java.util.Date;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.stream.IntStream;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.generator.Generator;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.BasicType;
import org.hibernate.type.ComponentType;
import org.hibernate.type.ManyToOneType;
import org.hibernate.type.Type;

/**
 * The values of an entity's row. It has identifiers in the place of associated entities, and no
 * collections, because either could refer to the entity and keep it alive.
 *
 * @param id null if it has several parts
 * @param values an array for each embedded value, and null for what cannot be compared
 * @param isWritten whether the values were written, so that the database may have rounded them
 */
record RowValues(Object id, Object[] values, boolean isWritten) {
  /** Takes a state that Hibernate has already copied. */
  static RowValues of(EntityPersister persister, Object id, Object[] state, boolean isWritten) {
    Object[] values = keep(persister.getPropertyTypes(), state, persister.getFactory(), false);
    return new RowValues(simpleId(persister, id), values, isWritten);
  }

  /** Copies the state of an entity that was just loaded. */
  static RowValues copyOf(EntityPersister persister, Object id, Object entity) {
    Object[] state = persister.getValues(entity);
    Object[] values = keep(persister.getPropertyTypes(), state, persister.getFactory(), true);
    return new RowValues(simpleId(persister, id), values, false);
  }

  private static Object simpleId(EntityPersister persister, Object id) {
    return persister.getIdentifierType().isComponentType() ? null : id;
  }

  private static Object[] keep(
      Type[] types, Object[] state, SessionFactoryImplementor factory, boolean copy) {
    var values = new Object[types.length];
    for (int i = 0; i < values.length; i++) {
      values[i] = keep(types[i], state[i], factory, copy);
    }
    return values;
  }

  private static Object keep(
      Type type, Object value, SessionFactoryImplementor factory, boolean copy) {
    if (value == UNFETCHED_PROPERTY) {
      return value;
    }
    if (type instanceof ComponentType component) {
      return keep(component.getSubtypes(), component.getPropertyValues(value), factory, copy);
    }
    if (value != null && type instanceof ManyToOneType association) {
      EntityPersister target = association.getAssociatedEntityPersister(factory);
      return target.getIdentifierType().isComponentType()
          ? null
          : target.getIdentifierMapping().getIdentifier(value);
    }
    if (value == null || type.isAssociationType()) {
      return null;
    }
    return copy && type.isMutable() ? type.deepCopy(value, factory) : value;
  }

  /**
   * Returns a property that has changed from these values to the stored ones, and which the merge
   * would not preserve.
   */
  Optional<String> overwritten(EntityPersister persister, RowValues stored, RowValues merged) {
    if (!Objects.deepEquals(id, stored.id)) {
      return Optional.empty();
    }
    Type[] types = persister.getPropertyTypes();
    return IntStream.range(0, types.length)
        .filter(i -> persister.getPropertyUpdateability()[i])
        .filter(i -> overwrites(types[i], values[i], stored.values[i], merged.values[i], persister))
        .mapToObj(i -> persister.getPropertyNames()[i])
        .filter(name -> !isGeneratedOnUpdate(persister, name))
        .findFirst();
  }

  private static boolean isGeneratedOnUpdate(EntityPersister persister, String name) {
    Generator generator = persister.findAttributeMapping(name).getGenerator();
    return generator != null && generator.generatesOnUpdate();
  }

  private boolean overwrites(
      Type type, Object known, Object stored, Object merged, EntityPersister persister) {
    if (!isComparable(known) || !isComparable(stored) || !isComparable(merged)) {
      return false;
    }
    if (type instanceof ComponentType component) {
      Type[] parts = component.getSubtypes();
      return IntStream.range(0, parts.length)
          .anyMatch(i ->
              overwrites(parts[i], part(known, i), part(stored, i), part(merged, i), persister));
    }
    if (!(type instanceof BasicType<?> basic)) {
      return !Objects.deepEquals(known, stored) && !Objects.deepEquals(merged, stored);
    }
    // Hibernate cannot copy some mutable values, so the known one may have the caller's changes.
    if (known != null && known == merged && type.isMutable()) {
      return false;
    }
    var current = new MappedValue(type, stored, persister.getFactory());
    // If two holders add the same amount, the merged number equals the stored one.
    return !current.matches(known)
        && (stored instanceof Number || !current.matches(merged))
        && !(isWritten && mayBeStoredAs(basic, known, stored));
  }

  private static Object part(Object embedded, int index) {
    return ((Object[]) embedded)[index];
  }

  private static boolean isComparable(Object value) {
    return value != UNFETCHED_PROPERTY && !(value instanceof Blob || value instanceof Clob);
  }

  /** A database rounds numbers and times, pads texts and bytes, and reformats JSON. */
  private static boolean mayBeStoredAs(BasicType<?> type, Object written, Object stored) {
    if (written == null || stored == null) {
      return false;
    }
    if (written instanceof Number one && stored instanceof Number other) {
      return mayBeRoundedTo(one, other);
    }
    if (written instanceof String one && type.getJdbcType().isString()) {
      return one.stripTrailing().equals(stored.toString().stripTrailing());
    }
    if (written instanceof byte[] one && stored instanceof byte[] other) {
      return one.length <= other.length && Arrays.equals(Arrays.copyOf(one, other.length), other);
    }
    if (written instanceof Date one && stored instanceof Date other) {
      return Math.abs(one.getTime() - other.getTime()) < 1000;
    }
    if (written instanceof Temporal one && stored instanceof Temporal other) {
      return one.isSupported(SECONDS) && one.until(other, SECONDS) == 0;
    }
    return !(written instanceof Boolean || written instanceof Enum<?> || written instanceof UUID);
  }

  private static boolean mayBeRoundedTo(Number written, Number stored) {
    if (written instanceof Double && (float) written.doubleValue() == stored.doubleValue()) {
      return true;
    }
    try {
      var rounded = new BigDecimal(stored.toString());
      return new BigDecimal(written.toString())
          .setScale(rounded.scale(), RoundingMode.HALF_UP)
          .equals(rounded);
    } catch (NumberFormatException e) {
      return false; // NaN or an infinity
    }
  }
}
