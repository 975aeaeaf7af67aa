//! Chooses the site settings of a restored cluster.

use std::net::Ipv4Addr;

use swarmer_core::config::SiteSettings;

#[derive(Debug, PartialEq, Eq)]
pub enum SiteChoice {
    /// The command has `--site`.
    Given,
    /// The first host has settings, from its user data or from an earlier run of the command.
    OfHost,
    OfBackup(SiteSettings),
    /// A rehearsal must not run on a host that would claim this floating address.
    Refused(Ipv4Addr),
}

/// `own` are the present settings of the first host.
pub fn choose_site(
    own: &SiteSettings,
    backup: &SiteSettings,
    is_given: bool,
    is_rehearsal: bool,
) -> SiteChoice {
    match own.floating_ip {
        Some(address) if is_rehearsal => SiteChoice::Refused(address),
        _ if is_given => SiteChoice::Given,
        _ if !own.is_empty() => SiteChoice::OfHost,
        _ => SiteChoice::OfBackup(usable_site(backup.clone(), is_rehearsal)),
    }
}

/// A rehearsal gets no floating address, because the original cluster still needs it.
pub fn usable_site(mut site: SiteSettings, is_rehearsal: bool) -> SiteSettings {
    site.floating_ip.take_if(|_| is_rehearsal);
    site
}

#[cfg(test)]
mod tests {
    use super::SiteChoice::{Given, OfBackup, OfHost, Refused};
    use super::*;

    #[test]
    fn e4_the_backup_has_the_default_settings_and_a_rehearsal_gets_no_floating_address() {
        let address = Ipv4Addr::new(10, 0, 0, 50);
        let none = SiteSettings::default();
        let plain = SiteSettings {
            time_servers: vec!["ntp.example".to_owned()],
            ..SiteSettings::default()
        };
        let floating = SiteSettings {
            floating_ip: Some(address),
            ..plain.clone()
        };
        for (own, is_given, is_rehearsal, expected) in [
            (&none, false, false, OfBackup(floating.clone())),
            (&none, false, true, OfBackup(plain.clone())),
            (&none, true, false, Given),
            (&plain, true, true, Given),
            (&plain, false, true, OfHost),
            (&floating, false, false, OfHost),
            (&floating, false, true, Refused(address)),
            (&floating, true, true, Refused(address)),
        ] {
            assert_eq!(
                choose_site(own, &floating, is_given, is_rehearsal),
                expected
            );
        }
    }
}
