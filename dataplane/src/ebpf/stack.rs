//! Checks the stack and the maps that each program needs, from the compiled objects.
//!
//! Linux 6.1 rounds each function's frame up to 32 bytes, and allows a call chain 512 and a program 64 maps. Newer kernels accept more, so a
//! program can load on the build host and fail on Debian 12.

use aya_obj::Object;
use aya_obj::generated::bpf_insn;
use std::collections::BTreeSet;

/// The limit, with room for one more function.
const STACK_BYTES_MAX: u32 = 448;
const MAPS_MAX: usize = 64;
const FRAME_UNIT_BYTES: u32 = 32;
const FRAME_POINTER: u8 = 10;
// Opcodes and instruction classes, RFC 9669 §3.
const MOV_REGISTER: u8 = 0xbf;
const ADD_IMMEDIATE: u8 = 0x07;
const LOAD_WIDE: u8 = 0x18;
const CALL: u8 = 0x85;
const CALL_LOCAL: u8 = 1;
const CLASS_MASK: u8 = 0x07;
const LOAD: u8 = 1;
const STORES: [u8; 2] = [2, 3];

/// Returns the bytes that a function reaches below its frame pointer.
fn frame_bytes(function: &[bpf_insn]) -> u32 {
    // The registers that hold a copy of the frame pointer, to which an offset has yet to be added.
    let mut copies = BTreeSet::new();
    let mut lowest = 0;
    for instruction in function {
        let (class, to, from) =
            (instruction.code & CLASS_MASK, instruction.dst_reg(), instruction.src_reg());
        if instruction.code == MOV_REGISTER && from == FRAME_POINTER {
            copies.insert(to);
        } else if instruction.code == ADD_IMMEDIATE && copies.remove(&to) {
            lowest = lowest.min(instruction.imm);
        } else if class == LOAD && from == FRAME_POINTER
            || STORES.contains(&class) && to == FRAME_POINTER
        {
            lowest = lowest.min(instruction.off.into());
        }
    }
    lowest.unsigned_abs()
}

/// Returns the frame sizes of the deepest call chain from the function at `start` of a linked program.
fn deepest_chain(program: &[bpf_insn], start: usize) -> Vec<u32> {
    let target = |(at, instruction): (usize, &bpf_insn)| {
        let is_local = instruction.code == CALL && instruction.src_reg() == CALL_LOCAL;
        (at + 1).checked_add_signed(instruction.imm as isize).filter(|_| is_local)
    };
    let starts = program.iter().enumerate().filter_map(target);
    let end = starts.filter(|next| *next > start).min().unwrap_or(program.len());
    let called: BTreeSet<usize> = (start..).zip(&program[start..end]).filter_map(target).collect();
    let chains = called.into_iter().map(|start| deepest_chain(program, start));
    let own = frame_bytes(&program[start..end]).max(1).next_multiple_of(FRAME_UNIT_BYTES);
    [vec![own], chains.max_by_key(|chain| chain.iter().sum::<u32>()).unwrap_or_default()].concat()
}

#[test]
fn every_program_leaves_room_on_the_stack() {
    let mut deepest_bytes = 0;
    let objects = super::objects::in_use();
    for object in [&objects.tandem, &objects.trace] {
        let mut object = Object::parse(object).unwrap();
        let sections = object.functions.keys().map(|(section, _)| *section).collect();
        object.relocate_calls(&sections).unwrap();
        let names: BTreeSet<&String> = object.programs.keys().collect();
        for name in names {
            let function = &object.functions[&object.programs[name].function_key()];
            let chain = deepest_chain(&function.instructions, 0);
            let bytes: u32 = chain.iter().sum();
            println!("{name}: {bytes} bytes, frames {chain:?}");
            assert!(bytes <= STACK_BYTES_MAX, "{name} needs {bytes} bytes: frames {chain:?}");
            deepest_bytes = deepest_bytes.max(bytes);
        }
    }
    assert!(deepest_bytes > 256, "the analysis has missed frames or calls");
}

#[test]
fn every_program_uses_at_most_64_maps() {
    let mut object = Object::parse(&super::objects::in_use().tandem).unwrap();
    let sections = object.functions.keys().map(|(section, _)| *section).collect();
    let maps = std::mem::take(&mut object.maps);
    let numbered = maps.iter().zip(1..).map(|((name, map), fd)| (name.as_str(), fd, map));
    object.relocate_maps(numbered, &sections).unwrap();
    object.relocate_calls(&sections).unwrap();
    let mut most = 0;
    for (name, program) in &object.programs {
        let instructions = &object.functions[&program.function_key()].instructions;
        let loads = instructions.iter().filter(|at| at.code == LOAD_WIDE && at.src_reg() != 0);
        let used = BTreeSet::from_iter(loads.map(|load| load.imm)).len();
        println!("{name}: {used} maps");
        assert!(used <= MAPS_MAX, "{name} uses {used} maps");
        most = most.max(used);
    }
    assert!(most > MAPS_MAX / 2, "the analysis has missed maps");
}
