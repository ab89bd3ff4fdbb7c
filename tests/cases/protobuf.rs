//! Converts any message of the protocol to and from JSON, so that a script can name any field.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Buf as _;
use prost::{
    Message as _,
    encoding::{self, WireType},
};
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use serde_json::{Map, Value, json};

static FILES: LazyLock<Vec<FileDescriptorProto>> = LazyLock::new(|| {
    let set = FileDescriptorSet::decode(fencepost_proto::V1_DESCRIPTORS);
    set.expect("the descriptors are valid").file
});

static MESSAGES: LazyLock<BTreeMap<&str, &DescriptorProto>> = LazyLock::new(|| {
    let messages = FILES.iter().flat_map(|file| &file.message_type);
    messages.map(|message| (message.name(), message)).collect()
});

pub(crate) fn is_method(name: &str) -> bool {
    MESSAGES.contains_key(format!("{name}Request").as_str())
}

/// Returns whether `path` leads from `message` through its nested messages to a field.
pub(crate) fn has_path(message: &str, path: &[&str]) -> bool {
    let Some((name, rest)) = path.split_first() else {
        return true;
    };
    let fields = MESSAGES.get(message).map_or(&[][..], |it| &it.field);
    let field = fields.iter().find(|it| it.name() == *name);
    field.is_some_and(|field| has_path(type_name(field), rest))
}

fn type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

/// Decodes a request. Absent fields have their default values, and bytes are hexadecimal.
pub(crate) fn decode(message: &str, mut bytes: &[u8]) -> Value {
    let fields = &MESSAGES[message].field;
    let default = |field: &FieldDescriptorProto| match field.r#type() {
        _ if field.label() == Label::Repeated => json!([]),
        Type::Message => Value::Null,
        Type::String | Type::Bytes => json!(""),
        Type::Bool => json!(false),
        _ => json!(0),
    };
    let defaults = fields.iter().map(|it| (it.name().to_owned(), default(it)));
    let mut object = Value::Object(defaults.collect());
    while bytes.has_remaining() {
        let (number, _) = encoding::decode_key(&mut bytes).expect("a valid key");
        let field = fields.iter().find(|it| it.number() == number.cast_signed());
        let field = field.expect("clients send only known fields");
        // No request has a field of a fixed size, so this is the value or its length.
        let number = encoding::decode_varint(&mut bytes).expect("a valid number");
        let mut content = || bytes.copy_to_bytes(number.try_into().expect("a valid length"));
        let value = match field.r#type() {
            Type::Message => decode(type_name(field), &content()),
            Type::String => String::from_utf8_lossy(&content()).into(),
            Type::Bytes => hex::encode(content()).into(),
            Type::Bool => (number != 0).into(),
            _ => number.into(),
        };
        match &mut object[field.name()] {
            Value::Array(values) => values.push(value),
            slot => *slot = value,
        }
    }
    object
}

/// Returns `value` as an object: a single value stands for the first field of its message.
pub(crate) fn expand(message: &str, value: Value) -> Map<String, Value> {
    match value {
        Value::Object(object) => object,
        value => Map::from_iter([(MESSAGES[message].field[0].name().to_owned(), value)]),
    }
}

/// A client may refuse a message without these, so a script need not name them.
fn required_fields(message: &str) -> Value {
    match message {
        "Grant" => json!({"resource": "r", "holder": "other", "token": 1, "ttl_ms": 30_000}),
        "WatchEvent" => json!({"resource": "r", "holder": "other", "token": 1}),
        "Held" => json!({"holder": "other", "token": 1}),
        "Ended" => json!({"token": 1}),
        _ => json!({}),
    }
}

/// Encodes a response. The error names a field that the message lacks, or whose value has a wrong type.
pub(crate) fn encode(message: &str, value: &Value) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut fields = expand(message, required_fields(message));
    fields.extend(expand(message, value.clone()));
    for (name, value) in fields {
        let field = MESSAGES[message].field.iter().find(|it| it.name() == name);
        let field = field.ok_or_else(|| format!("{message} has no field `{name}`"))?;
        match &value {
            Value::Array(values) => values
                .iter()
                .try_for_each(|value| encode_field(field, value, &mut bytes))?,
            value => encode_field(field, value, &mut bytes)?,
        }
    }
    Ok(bytes)
}

fn encode_field(
    field: &FieldDescriptorProto,
    value: &Value,
    bytes: &mut Vec<u8>,
) -> Result<(), String> {
    let invalid = || format!("{value} is no valid `{}`", field.name());
    let tag = field.number().cast_unsigned();
    let content = match (field.r#type(), value) {
        (Type::Message, _) => encode(type_name(field), value)?,
        (Type::String, Value::String(text)) => text.clone().into_bytes(),
        (Type::Bytes, Value::String(text)) => hex::decode(text).map_err(|_| invalid())?,
        (Type::String | Type::Bytes, _) => return Err(invalid()),
        _ => {
            let number = match value {
                Value::Bool(flag) => Some(u64::from(*flag)),
                Value::String(name) => enum_value(type_name(field), name),
                _ => value.as_u64(),
            };
            encoding::encode_key(tag, WireType::Varint, bytes);
            encoding::encode_varint(number.ok_or_else(invalid)?, bytes);
            return Ok(());
        }
    };
    encoding::bytes::encode(tag, &content, bytes);
    Ok(())
}

/// `name` lacks the prefix that all values of the enum have.
fn enum_value(enumeration: &str, name: &str) -> Option<u64> {
    let mut enums = FILES.iter().flat_map(|file| &file.enum_type);
    let values = &enums.find(|it| it.name() == enumeration)?.value;
    let prefix = values[0].name().strip_suffix("UNSPECIFIED")?;
    let is_named =
        |it: &&prost_types::EnumValueDescriptorProto| it.name().strip_prefix(prefix) == Some(name);
    values.iter().find(is_named)?.number().try_into().ok()
}
