//! The attribute [`macro@boxed`], which has an async method compiled once, in its own crate.
//!
//! The compiler treats the body of an `async fn` like generic code. It compiles that body again in each crate that
//! awaits it, together with every future and task that the body reaches. Behind a `dyn Future`, other crates see only
//! a pointer.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{Error, FnArg, ImplItemFn, Lifetime, ReturnType, Signature, Visibility, parse_macro_input, parse_quote};

/// Makes an async method return its future in a box, at the cost of one allocation for each call.
///
/// ```
/// struct Greeter;
///
/// impl Greeter {
///     #[liftbridge_boxed::boxed]
///     pub async fn greet(&self, name: &str) -> String {
///         format!("hello, {name}")
///     }
/// }
///
/// let _: std::pin::Pin<Box<dyn Future<Output = String> + Send>> = Greeter.greet("Ada");
/// ```
///
/// The body stays as it is, in a private method whose name ends with `_unboxed`. A method with type parameters is
/// refused, because it would still be compiled for each caller.
#[proc_macro_attribute]
pub fn boxed(_: proc_macro::TokenStream, item: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(parse_macro_input!(item as ImplItemFn)).unwrap_or_else(Error::into_compile_error).into()
}

fn expand(mut unboxed: ImplItemFn) -> Result<TokenStream, Error> {
    let mut signature = boxed_signature(&unboxed.sig)?;
    let arguments = name_arguments(&mut signature);
    let visibility = std::mem::replace(&mut unboxed.vis, Visibility::Inherited);
    let docs = Vec::from_iter(unboxed.attrs.extract_if(.., |attribute| attribute.path().is_ident("doc")));
    unboxed.sig.ident = format_ident!("{}_unboxed", signature.ident);
    let unboxed_name = &unboxed.sig.ident;
    Ok(quote! {
        #(#docs)*
        // A crate that inlined this method would compile the future again.
        #[inline(never)]
        #visibility #signature {
            ::std::boxed::Box::pin(Self::#unboxed_name(#(#arguments),*))
        }

        #unboxed
    })
}

/// The signature without `async`. The box borrows all arguments for one lifetime.
fn boxed_signature(original: &Signature) -> Result<Signature, Error> {
    let mut signature = original.clone();
    if signature.asyncness.take().is_none() {
        return Err(Error::new_spanned(original, "`#[boxed]` is for async methods"));
    }
    let call = Lifetime::new("'call", Span::call_site());
    let mut borrows = Borrows { lifetime: call.clone(), has_impl_trait: false };
    borrows.visit_signature_mut(&mut signature);
    if borrows.has_impl_trait || !signature.generics.params.is_empty() {
        return Err(Error::new_spanned(original, "a `#[boxed]` method cannot be generic: take a `&dyn` argument"));
    }
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    // This is `output` itself, written so that it implies `Self: 'call`. A `where` clause would say the same, but the
    // compiler does not share its proofs of `Send` between methods that have one, and takes several times as long.
    let output = quote!(<::std::result::Result<#output, &#call Self> as ::std::iter::IntoIterator>::Item);
    let future = quote!(dyn ::std::future::Future<Output = #output> + ::std::marker::Send + #call);
    signature.output = parse_quote!(-> ::std::pin::Pin<::std::boxed::Box<#future>>);
    signature.generics = parse_quote!(<#call>);
    Ok(signature)
}

/// Replaces the pattern of each argument with a plain name, and returns the names.
fn name_arguments(signature: &mut Signature) -> Vec<TokenStream> {
    let mut names = Vec::new();
    for (index, argument) in signature.inputs.iter_mut().enumerate() {
        match argument {
            FnArg::Receiver(receiver) => {
                receiver.mutability = None;
                let name = receiver.self_token;
                names.push(quote!(#name));
            }
            FnArg::Typed(typed) => {
                let name = match &*typed.pat {
                    syn::Pat::Ident(pattern) => pattern.ident.clone(),
                    _ => format_ident!("argument_{index}"),
                };
                *typed.pat = parse_quote!(#name);
                names.push(quote!(#name));
            }
        }
    }
    names
}

/// Gives one name to each lifetime that a signature leaves out.
struct Borrows {
    lifetime: Lifetime,
    has_impl_trait: bool,
}

impl VisitMut for Borrows {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        if let syn::ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| self.lifetime.clone());
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(|| self.lifetime.clone());
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.lifetime.clone();
        }
    }

    fn visit_type_impl_trait_mut(&mut self, _: &mut syn::TypeImplTrait) {
        self.has_impl_trait = true;
    }

    // The references in `Fn(&str)` and `fn(&str)` belong to the calls of that function.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut syn::TypeFnPtr) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_box_borrows_the_arguments_but_not_those_of_a_callback() {
        let mut signature = boxed_signature(&parse_quote! {
            async fn find(&mut self, mut need: Need<'_>, _: &dyn Fn(&str), name: &'static str) -> &str
        })
        .unwrap();
        let names = Vec::from_iter(name_arguments(&mut signature).iter().map(ToString::to_string));

        let expected: Signature = parse_quote! {
            fn find<'call>(
                &'call mut self, need: Need<'call>, argument_2: &'call dyn Fn(&str), name: &'static str
            ) -> ::std::pin::Pin<::std::boxed::Box<
                dyn ::std::future::Future<
                    Output = <::std::result::Result<&'call str, &'call Self> as ::std::iter::IntoIterator>::Item
                > + ::std::marker::Send + 'call
            >>
        };
        assert_eq!(quote!(#signature).to_string(), quote!(#expected).to_string());
        assert_eq!(names, ["self", "need", "argument_2", "name"]);
    }

    #[test]
    fn a_method_that_would_gain_nothing_is_refused() {
        let refusal = |signature| boxed_signature(&signature).err().unwrap().to_string();
        assert!(refusal(parse_quote!(async fn ask<C: Call>(&self, call: C))).contains("cannot be generic"));
        assert!(refusal(parse_quote!(async fn list(&self, sees: &impl Fn()))).contains("cannot be generic"));
        assert!(refusal(parse_quote!(fn list(&self))).contains("is for async methods"));
    }
}
