//! An attribute that shortens the build of async trait implementations.

#![forbid(unsafe_code)]

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::visit_mut::VisitMut;
use syn::{FnArg, ImplItem, ImplItemFn, ItemImpl, Lifetime, Pat, parse_macro_input, parse_quote};

/// Moves the bodies of an `#[async_trait]` implementation to private methods without lifetime bounds.
///
/// `async_trait` gives each method such bounds, and under them rustc does not reuse its proofs that types are `Send`.
/// For a type that reaches the whole node, the proof takes about 0.4 s per method. Generic methods stay as they are.
///
/// ```
/// use std::task::{Context, Poll, Waker};
///
/// #[async_trait::async_trait]
/// trait Append {
///     async fn append(&mut self, text: &str, times: usize) -> usize;
/// }
///
/// struct Text(String);
///
/// #[async_trait::async_trait]
/// #[keystead_macros::outline]
/// impl Append for Text {
///     async fn append(&mut self, text: &str, mut times: usize) -> usize {
///         times = times.min(2);
///         self.0 += &text.repeat(times);
///         self.0.len()
///     }
/// }
///
/// let mut text = Text(String::new());
/// drop(text.append("never polled", 1));
/// assert_eq!(text.append("ab", 5).as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(4));
/// ```
#[proc_macro_attribute]
pub fn outline(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut block = parse_macro_input!(item as ItemImpl);
    let methods =
        block.items.iter_mut().filter_map(|item| if let ImplItem::Fn(method) = item { Some(method) } else { None });
    let bodies: Vec<ImplItemFn> = methods.filter_map(take_body).collect();
    if bodies.is_empty() {
        return quote!(compile_error!("#[outline] needs an async method, and goes below #[async_trait]"); #block)
            .into();
    }
    let (ty, (generics, _, bounds)) = (&block.self_ty, block.generics.split_for_impl());
    quote!(#block impl #generics #ty #bounds { #(#bodies)* }).into()
}

/// Replaces the body of a method that `async_trait` has expanded by a call of the method that is returned.
fn take_body(method: &mut ImplItemFn) -> Option<ImplItemFn> {
    let generics = &method.sig.generics;
    let added = generics.lifetimes().filter(|parameter| is_added(&parameter.lifetime)).count();
    if added == 0 || added < generics.params.len() {
        return None;
    }
    let mut body = method.clone();
    let name = format_ident!("outlined_{}", method.sig.ident);
    (body.sig.ident, body.sig.generics) = (name.clone(), parse_quote!(<'async_trait>));
    OneLifetime.visit_impl_item_fn_mut(&mut body);
    let arguments = method.sig.inputs.iter().map(|input| match input {
        FnArg::Receiver(receiver) => Some(receiver.self_token.into()),
        FnArg::Typed(typed) => {
            if let Pat::Ident(pattern) = &*typed.pat {
                Some(pattern.ident.clone())
            } else {
                None
            }
        }
    });
    let arguments = arguments.collect::<Option<Vec<_>>>()?;
    method.block = parse_quote!({ Self::#name(#(#arguments),*) });
    Some(body)
}

/// Whether `async_trait` has named this lifetime.
fn is_added(lifetime: &Lifetime) -> bool {
    let name = lifetime.ident.to_string();
    name == "async_trait" || name.strip_prefix("life").is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Borrows all arguments for as long as the future lives.
struct OneLifetime;

impl VisitMut for OneLifetime {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if is_added(lifetime) {
            *lifetime = parse_quote!('async_trait);
        }
    }
}
