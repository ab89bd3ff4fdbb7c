package guard

import "reflect"

func isNil(value any) bool {
	v := reflect.ValueOf(value)
	return !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil()
}

// typeOf returns the type of a value, or the type that it points to.
func typeOf(value any) reflect.Type {
	t := reflect.TypeOf(value)
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// exported returns a field of a struct, or of the struct that a pointer points to, or nil.
func exported(value any, name string) any {
	if v := reflect.Indirect(reflect.ValueOf(value)); v.Kind() == reflect.Struct {
		if field, ok := v.Type().FieldByName(name); ok {
			if v, err := v.FieldByIndexErr(field.Index); err == nil {
				return v.Interface()
			}
		}
	}
	return nil
}

// unwrap follows embedded fields with this name, such as from a *sqlx.Tx to its *sql.Tx. It returns
// the innermost value.
func unwrap(value any, name string) any {
	if inner := exported(value, name); !isNil(inner) {
		if field, _ := typeOf(value).FieldByName(name); field.Anonymous {
			return unwrap(inner, name)
		}
	}
	return value
}

// resultOf calls a method that has no parameters and one result. For any other, or a missing one, it returns nil.
func resultOf(method reflect.Value) any {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return nil
	}
	return method.Call(nil)[0].Interface()
}
