package script

// value is a Lua value: nil, bool, float64, string, jsonNull, *table or *function. Go's == is Lua's rawequal.
type value = any

// function is a library function, or a Lua function with the variables that it captured.
type function struct {
	native   native
	code     *code
	upvalues []*cell
}

// cell holds a local variable that a function has captured.
type cell struct{ value value }

func typeName(v value) string {
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case string:
		return "string"
	case jsonNull:
		return "userdata"
	case *table:
		return "table"
	}
	return "function"
}

func truthy(v value) bool { return v != nil && v != false }

// asString converts a string or a number.
func asString(v value) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case float64:
		return formatNumber(v), true
	}
	return "", false
}

// asNumber converts a number or a numeric string.
func asNumber(v value) (float64, bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case string:
		return parseNumber(v)
	}
	return 0, false
}
