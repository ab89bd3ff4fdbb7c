//! Methods, fields and enum values of the protocols for clients and between nodes.
//!
//! The list comes from the descriptors beside the generated code. `tools/generator` keeps both equal to `proto/`.

use std::fs;

use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet};

use super::{Inventory, assert_nothing_vanished, source};

#[test]
fn the_protocol_for_clients_keeps_its_names_numbers_and_types() {
    assert_nothing_vanished("protocol.txt", &inventory("fencepost.v1"));
}

#[test]
fn the_protocol_between_nodes_keeps_its_names_numbers_and_types() {
    assert_nothing_vanished("peer-protocol.txt", &inventory("fencepost.peer.v1"));
}

fn inventory(package: &str) -> Inventory {
    let name = format!("generated/{package}.binpb");
    let mut crates = fs::read_dir(source()).unwrap();
    let bytes = crates.find_map(|entry| fs::read(entry.unwrap().path().join(&name)).ok());
    let mut offered = Inventory::default();
    for file in FileDescriptorSet::decode(&*bytes.unwrap()).unwrap().file {
        if file.package() == package {
            add_file(&mut offered, &file);
        }
    }
    offered
}

fn add_file(offered: &mut Inventory, file: &FileDescriptorProto) {
    let stream = |is_stream| if is_stream { "stream" } else { "one" };
    for service in &file.service {
        for method in &service.method {
            let subject = format!("rpc {}.{}", service.name(), method.name());
            offered.add(
                &subject,
                format!(
                    "request:{}:{}",
                    stream(method.client_streaming()),
                    method.input_type()
                ),
            );
            offered.add(
                &subject,
                format!(
                    "response:{}:{}",
                    stream(method.server_streaming()),
                    method.output_type()
                ),
            );
        }
    }
    add_types(offered, "", &file.message_type, &file.enum_type);
}

fn add_types(
    offered: &mut Inventory,
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for message in messages {
        let name = format!("{scope}{}", message.name());
        for field in &message.field {
            let kind = field
                .type_name
                .clone()
                .unwrap_or(format!("{:?}", field.r#type()));
            // A field with `optional` is alone in a oneof.
            let label = match field
                .oneof_index
                .map(|index| usize::try_from(index).unwrap())
            {
                Some(index) => format!("oneof({})", message.oneof_decl[index].name()),
                None => format!("{:?}", field.label()),
            };
            offered.add(
                &name,
                format!("{}={}:{label}:{kind}", field.name(), field.number()),
            );
        }
        add_types(
            offered,
            &format!("{name}."),
            &message.nested_type,
            &message.enum_type,
        );
    }
    for item in enums {
        for value in &item.value {
            offered.add(
                &format!("{scope}{}", item.name()),
                format!("{}={}", value.name(), value.number()),
            );
        }
    }
}
